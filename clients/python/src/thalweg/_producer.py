"""A producer: writes records to a stream, many at a time.

```text
send ─► Outbox ─► requests ──► Sender: one PutStream call, made again at another node when it breaks
future ◄─ Outbox ◄─ responses ◄─┘
```
"""

from __future__ import annotations

import asyncio
import logging
import os
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from contextlib import contextmanager, suppress
from datetime import datetime
from functools import partial
from types import TracebackType

from thalweg import _forwarded, _headers, _put_record, _tracing
from thalweg._cluster import Cluster
from thalweg._delivery import Delivery, Position, wait_for_all
from thalweg._errors import InvalidRequestError
from thalweg._headers import Attributes, Headers
from thalweg._monitor import Stats
from thalweg._record import ReadRecord
from thalweg._sender import Sender

_KEY_CHARACTERS_MAX = 256
_RECORD_BYTES_MAX = 10 * 1024 * 1024
_HASH_KEYS = 2**128
_TIMEOUT_MAX_SECONDS = 86_400.0

_log = logging.getLogger("thalweg")


class Producer:
    """Writes records to one stream. Safe for use by several threads.

    ```python
    with thalweg.Producer("orders") as producer:
        producer.send("customer-7", '{"total": 12}')
    ```

    The end of `with` waits until all records are written, and raises an error if one has failed without the knowledge
    of the program. No record is written twice, and those of one partition key are written in the order of `send`.
    """

    def __init__(
        self,
        stream: str,
        *,
        cluster: Cluster | None = None,
        timeout: float = 30.0,
        max_buffered_bytes: int = 32 * 1024 * 1024,
        strict_flush: bool = True,
    ) -> None:
        """Connects with the first record.

        cluster: by default the one that the environment names.
        timeout: seconds after which a record has failed if it is not written. At most a day. Once a record
            was sent, it has at most ten minutes, because the cluster detects duplicates only for that long.
        max_buffered_bytes: most bytes of records without an outcome. From then on, `send` waits. It waits earlier if
            the network cannot deliver that much in time.
        strict_flush: whether a failure is raised by every `flush` and `close` that waits for the record, and once in
            the thread or task that sent it. Otherwise only the first of these calls raises it. None does then after a
            wait for the record has timed out, or if `send_async` has sent it outside a handler.
        """
        if not 0 < timeout <= _TIMEOUT_MAX_SECONDS:
            raise ValueError(
                f"`timeout` is {timeout}, but must be above 0 and at most {_TIMEOUT_MAX_SECONDS:g} seconds"
            )
        if max_buffered_bytes < 1:
            raise ValueError("`max_buffered_bytes` must be at least 1")
        self._cluster = cluster or Cluster()
        self._new_sender = partial(
            Sender, self._cluster, stream, timeout, max_buffered_bytes, strict_flush=strict_flush
        )
        self._strict_flush = strict_flush
        #: The one of each process, by its number, from the first record on: a process that forks keeps its own, and so
        #: does not share its identity. Locks that exist before are of no use to gevent.
        self._senders: dict[int, Sender] = {}
        self._is_closed = False

    def __enter__(self) -> Producer:
        """Returns the producer."""
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        """Waits for all records."""
        with self._closing(is_failing=kind is not None) as wait:
            wait()

    def __getstate__(self) -> dict[str, object]:
        """What another process gets, of `multiprocessing` for example: a producer with an identity of its own."""
        return {**self.__dict__, "_senders": {}}

    async def __aenter__(self) -> Producer:
        """Returns the producer."""
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        """Waits for all records."""
        with self._closing(is_failing=kind is not None) as wait:
            await asyncio.to_thread(wait)

    def send(
        self,
        partition_key: str,
        data: bytes | str,
        *,
        explicit_hash_key: int | str | None = None,
        headers: Headers | None = None,
        producer_time: datetime | None = None,
        wait: bool = True,
    ) -> Future[Position]:
        """Takes a record, and returns a future with its position. Its `result()` waits until the record is written.

        partition_key: 1 to 256 characters. Records of one key stay in order.
        data: text is written as UTF-8.
        explicit_hash_key: determines the shard in place of the partition key: a number below 2^128.
        headers: a dict, or pairs in which a name may repeat. They count towards the size. Values are as `data`.
        producer_time: the time of the event, with a time zone. The cluster keeps whole milliseconds.
        wait: whether to wait while the buffer is full. Otherwise `BufferFullError` is raised.
        """
        attributes = _headers.encode(headers, producer_time)
        sender, delivery = self._add(partition_key, data, explicit_hash_key, attributes, only_if_room=not wait)
        sender.wait_for_room(delivery)
        return delivery

    def forward(self, record: ReadRecord, *, wait: bool = True) -> Future[Position]:
        """As `send`, for a copy of a record that was read.

        The copy has the same partition key, explicit hash key, data, headers and producer time, and keeps a Kafka
        tombstone, null key or binary key.
        """
        sender, delivery = self._add_copy(record, only_if_room=not wait)
        sender.wait_for_room(delivery)
        return delivery

    async def forward_async(self, record: ReadRecord) -> asyncio.Future[Position]:
        """As `forward`, for coroutines. Like `send_async`, it returns before the record is written."""
        return await self._await_room(*self._add_copy(record, only_if_room=False))

    async def put(
        self,
        partition_key: str,
        data: bytes | str,
        *,
        explicit_hash_key: int | str | None = None,
        headers: Headers | None = None,
        producer_time: datetime | None = None,
    ) -> Position:
        """Writes a record, for coroutines. Returns its position when it is written, and raises the error if it failed.

        Without coroutines, `send(...).result()` does the same.
        """
        outcome = await self.send_async(
            partition_key, data, explicit_hash_key=explicit_hash_key, headers=headers, producer_time=producer_time
        )
        return await outcome

    async def send_async(
        self,
        partition_key: str,
        data: bytes | str,
        *,
        explicit_hash_key: int | str | None = None,
        headers: Headers | None = None,
        producer_time: datetime | None = None,
    ) -> asyncio.Future[Position]:
        """As `send`, for coroutines. Nothing is written when it returns: `await` its result too, or use `put`."""
        attributes = _headers.encode(headers, producer_time)
        sender, delivery = self._add(partition_key, data, explicit_hash_key, attributes, only_if_room=False)
        return await self._await_room(sender, delivery)

    @staticmethod
    async def _await_room(sender: Sender, delivery: Delivery) -> asyncio.Future[Position]:
        """Waits while the buffer is full, and returns the future of the record."""
        loop = asyncio.get_running_loop()
        outcome = _forwarded.AsyncDelivery(delivery)
        if not delivery._is_strict and not _forwarded.is_in_handler():
            # asyncio logs the failure of a future that the program never reads.
            delivery._is_seen = True
        if not sender.outbox.has_room():
            room = loop.create_future()

            def wake() -> None:
                # The event loop may have been closed meanwhile.
                with suppress(RuntimeError):
                    loop.call_soon_threadsafe(lambda: None if room.done() else room.set_result(None))

            sender.outbox.call_with_room(wake)
            delivery._when_done(wake)
            try:
                await room
            except asyncio.CancelledError:
                outcome.cancel()
                raise
        return outcome

    def flush(self) -> None:
        """Waits until all records that were sent before have an outcome.

        Raises the first error that the program has not read, by `result()` for example. A failure is raised by every
        flush that waits for the record, or else by the next one, and always once in the thread or task that sent it.
        `strict_flush=False` changes that.
        """
        with self._flushing() as covered:
            wait_for_all(covered)

    async def flush_async(self) -> None:
        """As `flush`, for coroutines."""
        with self._flushing() as covered:
            await asyncio.to_thread(wait_for_all, covered)

    def close(self, timeout: float | None = None) -> None:
        """Refuses further records, and then does the same as `flush`.

        timeout: seconds after which the records without an outcome fail. Default: they have their own timeout.
        """
        with self._closing(timeout) as wait:
            wait()

    async def close_async(self, timeout: float | None = None) -> None:
        """As `close`, for coroutines."""
        with self._closing(timeout) as wait:
            await asyncio.to_thread(wait)

    def stats(self) -> Stats:
        """The current state, for health checks and metrics."""
        sender = self._senders.get(os.getpid())
        return Stats() if sender is None else sender.outbox.stats()

    @contextmanager
    def _flushing(self, *, is_failing: bool = False) -> Iterator[list[Delivery]]:
        """Yields the records to wait for, and then reports their first failure. Must run in the caller's task."""
        sender = self._senders.get(os.getpid())
        if sender is None:
            yield []
            return
        covered = sender.outbox.begin_flush()
        yield covered
        if errors := sender.outbox.end_flush(covered):
            if not is_failing:
                raise errors[0]
            # The exception that ends the `with` says more.
            _log.warning("a record has failed: %s", errors[0])

    @contextmanager
    def _closing(self, timeout: float | None = None, *, is_failing: bool = False) -> Iterator[Callable[[], None]]:
        """As `_flushing`, but refuses further records, and yields the function that waits."""
        self._is_closed = True
        sender = self._senders.get(os.getpid())
        if sender is None:
            yield lambda: None
            return
        sender.outbox.close()
        with self._flushing(is_failing=is_failing) as covered:
            yield partial(sender.close, covered, timeout)

    def _add_copy(self, record: ReadRecord, *, only_if_room: bool) -> tuple[Sender, Delivery]:
        if not isinstance(record, ReadRecord):
            raise TypeError(f"`forward` needs a record that was read, not a {type(record).__name__}: use `send`")
        attributes = _headers.copy(record._messages[record._place])
        return self._add(
            record.partition_key, record.data, record.explicit_hash_key, attributes, only_if_room=only_if_room
        )

    def _add(
        self,
        partition_key: str,
        data: bytes | str,
        explicit_hash_key: int | str | None,
        attributes: Attributes,
        *,
        only_if_room: bool,
    ) -> tuple[Sender, Delivery]:
        more = attributes.fields
        if traceparent := _tracing.traceparent():
            more += _put_record.traceparent(traceparent)
        record, size = _record(partition_key, data, explicit_hash_key, more, attributes.size)
        if self._is_closed:
            raise InvalidRequestError("the producer is closed", reason="INVALID_ARGUMENT")
        sender = self._senders.get(os.getpid())
        if sender is None:
            # Several threads may come here. The first one wins, without a lock.
            sender = self._senders.setdefault(os.getpid(), self._new_sender())
        sender.start()
        delivery = sender.outbox.add(record, size + len(traceparent), only_if_room=only_if_room, attributes=attributes)
        if not self._strict_flush:
            delivery._is_strict = False
        _forwarded.note(delivery)
        return sender, delivery


def _record(
    partition_key: str, data: bytes | str, explicit_hash_key: int | str | None, more: bytes, attribute_bytes: int
) -> tuple[bytes, int]:
    """The encoded record, and the bytes that count. Refuses what no stream takes. `more` are further fields."""
    if not isinstance(partition_key, str):
        raise TypeError(f"the partition key is a {type(partition_key).__name__}, but must be a string")
    if not isinstance(data, (bytes, str)):
        raise TypeError(
            f"the data is a {type(data).__name__}, but must be bytes or a string, such as the result of json.dumps"
        )
    if not 1 <= len(partition_key) <= _KEY_CHARACTERS_MAX:
        message = f"the partition key has {len(partition_key)} characters, but must have 1 to {_KEY_CHARACTERS_MAX}"
        raise InvalidRequestError(message, reason="INVALID_ARGUMENT")
    key, content = partition_key.encode(), data.encode() if isinstance(data, str) else data
    size = len(key) + len(content) + attribute_bytes
    if size > _RECORD_BYTES_MAX:
        message = (
            f"record size {size} exceeds the maximum of {_RECORD_BYTES_MAX} bytes: split the record, or store the "
            "data elsewhere and send a reference"
        )
        raise InvalidRequestError(message, reason="INVALID_ARGUMENT")
    hash_key = b"" if explicit_hash_key is None else _hash_key(explicit_hash_key)
    return _put_record.encode(key, content, hash_key, more), size


def _hash_key(given: int | str) -> bytes:
    text = str(given).strip()
    if text.isascii() and text.isdigit() and int(text) < _HASH_KEYS:
        return text.encode()
    raise InvalidRequestError(
        f"{given!r} is not a valid hash key: expected an integer from 0 to 2^128 - 1", reason="INVALID_ARGUMENT"
    )
