"""Writes records to the streams of Thalweg, and reads them, also as a worker of a consumer group or a queue.

```python
import thalweg

thalweg.Streams().create("orders", shards=4)
with thalweg.Producer("orders") as producer:
    producer.send("customer-7", '{"total": 12}')

thalweg.Groups().create("orders", "billing")
with thalweg.Worker("orders", "billing") as worker:
    for record in worker:
        print(record.partition_key, record.data)

for record in thalweg.read("orders", last=100):  # without a consumer group
    print(record.partition_key, record.data)
```
"""

from thalweg._access_key import AccessKey
from thalweg._cluster import Cluster
from thalweg._delivery import Position
from thalweg._errors import (
    AlreadyExistsError,
    AuthenticationError,
    BufferFullError,
    GroupNotFoundError,
    InUseError,
    InvalidRequestError,
    PermissionDeniedError,
    QueueNotFoundError,
    StreamNotFoundError,
    TakenOverError,
    ThalwegError,
    TriggerNotFoundError,
    UnavailableError,
)
from thalweg._groups import Group, GroupDescription, Groups, Member, ShardProgress, Start
from thalweg._headers import Header
from thalweg._monitor import Stats
from thalweg._producer import Producer
from thalweg._queues import DeadLetter, Queue, QueueDescription, Queues
from thalweg._reader import Reader, read
from thalweg._record import ReadRecord
from thalweg._session import Record
from thalweg._shards import ShardEvent
from thalweg._streams import Stream, Streams
from thalweg._triggers import Trigger, TriggerDescription, Triggers
from thalweg._worker import Worker

__all__ = [
    "AccessKey",
    "AlreadyExistsError",
    "AuthenticationError",
    "BufferFullError",
    "Cluster",
    "DeadLetter",
    "Group",
    "GroupDescription",
    "GroupNotFoundError",
    "Groups",
    "Header",
    "InUseError",
    "InvalidRequestError",
    "Member",
    "PermissionDeniedError",
    "Position",
    "Producer",
    "Queue",
    "QueueDescription",
    "QueueNotFoundError",
    "Queues",
    "ReadRecord",
    "Reader",
    "Record",
    "ShardEvent",
    "ShardProgress",
    "Start",
    "Stats",
    "Stream",
    "StreamNotFoundError",
    "Streams",
    "TakenOverError",
    "ThalwegError",
    "Trigger",
    "TriggerDescription",
    "TriggerNotFoundError",
    "Triggers",
    "UnavailableError",
    "Worker",
    "read",
]
