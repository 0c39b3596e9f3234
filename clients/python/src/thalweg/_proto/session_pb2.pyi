from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Optional as _Optional

DESCRIPTOR: _descriptor.FileDescriptor

class AssumeRoleRequest(_message.Message):
    __slots__ = ("role", "token")
    ROLE_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    role: str
    token: str
    def __init__(self, role: _Optional[str] = ..., token: _Optional[str] = ...) -> None: ...

class AssumeRoleResponse(_message.Message):
    __slots__ = ("access_key_id", "secret", "expires_ms", "lifetime_ms", "role")
    ACCESS_KEY_ID_FIELD_NUMBER: _ClassVar[int]
    SECRET_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_MS_FIELD_NUMBER: _ClassVar[int]
    LIFETIME_MS_FIELD_NUMBER: _ClassVar[int]
    ROLE_FIELD_NUMBER: _ClassVar[int]
    access_key_id: str
    secret: str
    expires_ms: int
    lifetime_ms: int
    role: str
    def __init__(self, access_key_id: _Optional[str] = ..., secret: _Optional[str] = ..., expires_ms: _Optional[int] = ..., lifetime_ms: _Optional[int] = ..., role: _Optional[str] = ...) -> None: ...
