"""A worker: gives the records of its shards, or of a queue, to the program, in a loop or by calling a handler.

Holds: a record is delivered again until it is acknowledged. In a consumer group, `run` handles the records of a shard,
or those of a partition key, one after the other, also when a new call delivers them while a handler still has one.
"""

from __future__ import annotations

import asyncio
import inspect
import logging
import threading
import time
from collections.abc import Awaitable, Callable, Iterator, Sequence
from concurrent.futures import FIRST_EXCEPTION, Future, ThreadPoolExecutor, wait
from contextlib import contextmanager
from functools import partial
from traceback import format_exception_only
from types import TracebackType
from typing import Literal

from thalweg import _exit, _fork, _forwarded, _sigterm, _tracing
from thalweg._cluster import Cluster
from thalweg._handler import Awaiter, HandlerCancelledError, finish
from thalweg._membership import Membership
from thalweg._monitor import Stats
from thalweg._proto.groups_pb2 import Join
from thalweg._queue.batch_limit import BatchLimit
from thalweg._queue.jobs import Jobs, reject
from thalweg._queue.work import QueueOptions, QueueWork
from thalweg._session import LaneName, Record, acknowledge, lane_name
from thalweg._shards import ShardEvent, Shards
from thalweg._time_slice import TimeSlice
from thalweg._waiting import Waiting
from thalweg._worker_settings import check_limits, check_queue, check_wait, unused_name

# How long `close` waits for handlers. Containers are often killed after 30 s.
_HANDLING_SECONDS = 25.0
# After this time, the log tells why a worker that stops has not left.
_EXPLAIN_SECONDS = 3.0

_UNACKED_BYTES = 8 * 1024 * 1024

_log = logging.getLogger("thalweg")

#: Calls the handler. The end of the future cancels it.
_Call = Callable[[Sequence[Record], Future[None] | None], None]


class Worker:
    """Reads a stream as a member of a consumer group. The cluster chooses its shards and keeps its positions.

    ```python
    with thalweg.Worker("orders", "billing") as worker:
        for record in worker:
            print(record.partition_key, record.data)
    ```

    A record is acknowledged when the loop asks for the next one. If the loop ends by `break` or an exception, its last
    record is delivered again, to this or another worker. `async with` and `async for` do the same in coroutines.

    Without `with`, a loop that ends early has to be followed by `close`: the worker keeps its shards until then.

    With `queue=True`, any worker gets any record, in no order. A record whose handler raises an exception comes again
    later while the worker goes on, and in the end becomes a dead letter.
    """

    def __init__(
        self,
        stream: str,
        group: str,
        *,
        cluster: Cluster | None = None,
        member: str | None = None,
        order: Literal["shard", "key"] = "shard",
        auto_ack: bool = True,
        max_unacked_bytes: int = _UNACKED_BYTES,
        max_shards: int = 0,
        whole_records: bool = False,
        connect_timeout: float = 10.0,
        stop_on_sigterm: bool = True,
        queue: bool = False,
        visibility: float | None = None,
        max_receives: int | None = None,
        time_limit: float | None = None,
        on_shard: Callable[[ShardEvent], object] | None = None,
    ) -> None:
        """Joins the group with the first record that is asked for, or at the beginning of `with`.

        cluster: by default the one that the environment names.
        member: the worker's name, unique in the group. If a worker keeps it when it restarts, it gets its shards back.
            Default: a new one, with the name of the host and the number of the process.
        order: whether handlers have one record of a shard at a time, or one of a partition key. Shards with slow
            handlers are faster with `"key"`, and `stop` may take longer.
        auto_ack: whether a record counts as handled when the loop goes on or the handler returns. Otherwise the program
            calls `record.ack()`.
        max_unacked_bytes: most bytes of records that are delivered and not acknowledged. It bounds the memory, and the
            records that come twice after a failure.
        max_shards: most shards that the worker gets; 0 for no limit.
        whole_records: whether records in which the Kinesis Producer Library has packed others come as they are in the
            stream. Otherwise the packed ones come.
        connect_timeout: seconds after which the worker gives up if it has not reached any node. Once it has, it
            connects again for as long as it takes.
        stop_on_sigterm: whether SIGTERM calls `stop`, if the main thread reads from any worker and the program has no
            other handler.
        queue: whether `group` names a queue. The worker creates it if it is missing. `member`, `order` and `max_shards`
            have no meaning then.
        visibility: seconds after which the records of a queue come again if their worker has died. A worker that lives
            extends it. Default: that of the queue, which is 30 for a new one.
        max_receives: after so many receives, a record of a new queue becomes a dead letter; with 0, never. Default: 6.
        time_limit: seconds after which a job of a queue fails. A coroutine is cancelled then. A function is called in
            another thread, where it runs on without effect on the job. Default: that of the queue, if it has one.
        on_shard: called like a handler, before the first and after the last record of each shard. A program that
            collects records has to acknowledge them when their shard is revoked or has ended.
        """
        if order not in ("shard", "key"):
            raise ValueError(f"`order` is {order!r}, but must be 'shard' or 'key'")
        self._queue: QueueOptions | None = None
        if not isinstance(queue, bool):
            raise TypeError(f"`queue` is {queue!r}, but must be True or False: the second argument names the queue")
        if queue:
            check_queue(
                visibility,
                max_receives,
                time_limit,
                member=member is not None,
                order=order != "shard",
                max_shards=max_shards != 0,
                on_shard=on_shard is not None,
            )
            self._queue = QueueOptions(
                stream=stream,
                queue=group,
                visibility_ms=None if visibility is None else round(visibility * 1000),
                max_receives=max_receives,
                time_limit=time_limit,
                max_unacked_bytes=max_unacked_bytes or _UNACKED_BYTES,
                whole_records=whole_records,
                connect_timeout=connect_timeout,
            )
        elif visibility is not None or max_receives is not None or time_limit is not None:
            raise ValueError("`visibility`, `max_receives` and `time_limit` apply only to queues: add `queue=True`")
        self._join = Join(
            stream_name=stream,
            group=group,
            member=member if member is not None else unused_name(),
            max_unacked_bytes=max_unacked_bytes,
            max_shards=max_shards,
            whole_records=whole_records,
            one_process=member is None,
            heartbeats=True,
            flushes=True,
            accepts_large_headers=True,
        )
        self._cluster = cluster or Cluster()
        self._connect_timeout = connect_timeout
        self._by_key = order == "key"
        self._auto_ack = auto_ack
        self._on_shard = on_shard
        self._stop_on_sigterm = stop_on_sigterm

        self._time_slice = TimeSlice()
        self._is_in_with = False
        self._forget_exit: Callable[[], None] = lambda: None
        self._reset()

    def _reset(self) -> None:
        """Makes the state of a worker that has not joined."""
        self._lock = threading.RLock()
        #: Woken when there may be a record, and when the work ends.
        self._waiting = Waiting(self._lock)
        self._shards = Shards(has_listener=self._on_shard is not None)
        self._awaiter = Awaiter(is_thorough=self._auto_ack)
        self._source: Membership | QueueWork
        if self._queue is not None:
            self._source = QueueWork(self._cluster, self._queue, self._lock, self._waiting)
        else:
            wake = self._waiting.wake_all
            self._source = Membership(
                self._cluster,
                self._join,
                self._connect_timeout,
                self._lock,
                wake,
                by_key=self._by_key,
                shards=self._shards,
            )
        self._is_started = False
        self._is_stopping = False
        #: No records are handed out any more.
        self._has_ended = False
        #: Lanes with records in a handler.
        self._busy: set[LaneName] = set()
        #: Whether `run` works, and the threads that are in a handler.
        self._has_handlers = False
        self._handling_threads: set[int] = set()
        #: The record that the loop has.
        self._last: Record | None = None
        self._loop_writes = _forwarded.Forwarded()
        #: Calls of the handler whose writes have no outcome yet, and the failed write that has stopped the worker.
        self._unstored = 0
        self._write_failure: BaseException | None = None
        _fork.watch(self, self._lock)

    def after_fork(self) -> None:
        """Leaves the shards to the parent process. If this process uses the worker too, it is one of its own."""
        self._source.after_fork()
        _sigterm.forget(self._stop_aloud)
        if self._is_started or self._join.one_process:
            # The parent has the name.
            self._join.member = unused_name()
            self._join.one_process = True
        if not self._has_ended:
            self._reset()

    def __enter__(self) -> Worker:
        """Joins the group."""
        self._is_in_with = True
        self._start()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        """Leaves the group."""
        self._fail_last(error)
        self.close()
        if error is None:
            self._raise_write_failure()

    def __iter__(self) -> Worker:
        """The records of all shards of this worker, until it stops."""
        return self

    def __next__(self) -> Record:
        """Waits for a record. Acknowledges the one before, unless `auto_ack` is off."""
        if (record := self._step()) is not None:
            return record
        self._begin_reading()
        self._finish_last()
        try:
            records = self._take(1)
        except Exception as error:
            self._note_death(error)
            # Gives SIGTERM back to the program.
            self.close()
            raise
        if not records:
            if not self._is_in_with:
                self.close()
            self._raise_write_failure()
            raise StopIteration
        return self._give_to_loop(records[0])

    async def __aenter__(self) -> Worker:
        """Joins the group."""
        return self.__enter__()

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        """Leaves the group."""
        self._fail_last(error)
        await self._close_async()
        if error is None:
            self._raise_write_failure()

    def __aiter__(self) -> Worker:
        """The records of all shards of this worker, until it stops."""
        return self

    async def __anext__(self) -> Record:
        """As `next`, for coroutines."""
        if not self._time_slice.is_over() and (record := self._step()) is not None:
            return record
        self._begin_reading()
        self._finish_last()
        try:
            records = await self._take_async(1)
        except Exception as error:
            self._note_death(error)
            await self._close_async()
            raise
        if not records:
            if not self._is_in_with:
                await self._close_async()
            self._raise_write_failure()
            raise StopAsyncIteration
        return self._give_to_loop(records[0])

    def run(self, handle: Callable[[Record], object], *, threads: int = 1) -> None:
        """Calls `handle` for each record, until the worker stops. Then it leaves the group.

        `handle` may be a coroutine function: an event loop of the worker runs what it returns.

        With several threads, records of different shards are handled at the same time, and those of one shard one after
        the other; with `order="key"`, the same holds for partition keys. If `handle` raises an exception, the worker
        stops, and `run` raises it when the other handlers have returned. The record is delivered again.

        In a queue, each thread handles any record. An exception gives the record back, and the worker goes on.
        """
        self.run_batches(lambda records: handle(records[0]), threads=threads, max_records=1)

    def run_batches(
        self,
        handle: Callable[[Sequence[Record]], object],
        *,
        threads: int = 1,
        max_records: int = 1_000,
        max_wait: float = 0.0,
    ) -> None:
        """As `run`, with all records of a shard that have arrived, at most `max_records`.

        A batch waits up to `max_wait` seconds until its shard has `max_records`. The wait also ends when the shard ends
        or is revoked, when the worker stops, and when `max_unacked_bytes` is exhausted.

        Its records are acknowledged together. With `order="key"`, they have the same key. In a queue, they are
        any that are visible, and an exception gives back all that have no outcome yet. A record's last retry,
        and any after its first, is a batch by itself.
        """
        check_limits(threads, max_records, "threads")
        self._set_batching(max_records, max_wait)
        awaiter = self._awaiter
        jobs = self._jobs(threads)
        handle_all = partial(self._handle_all, partial(awaiter.call, handle), max_records, jobs)
        try:
            self._begin_reading()
            self._has_handlers = True
            if threads == 1:
                handle_all()
            else:
                self._run_in_threads(handle_all, threads)
        except Exception as error:
            self._note_death(error)
            raise
        finally:
            jobs.close()
            awaiter.close()
            self._end_run()
            self.close()
        self._raise_write_failure()

    def _set_batching(self, max_records: int, max_wait: float) -> None:
        check_wait(max_wait, is_queue=self._queue is not None)
        self._shards.max_records = max_records
        self._shards.max_wait = max_wait

    def _jobs(self, handlers: int) -> Jobs:
        return Jobs(handlers, self._source.batch_limit if isinstance(self._source, QueueWork) else BatchLimit())

    def _run_in_threads(self, handle_all: Callable[[], None], threads: int) -> None:
        with ThreadPoolExecutor(threads, thread_name_prefix="thalweg-handler") as pool:
            handlers = [pool.submit(handle_all) for _ in range(threads)]
            try:
                wait(handlers, return_when=FIRST_EXCEPTION)
            finally:
                # After an exception in this thread, such as KeyboardInterrupt, the pool waits for the handlers.
                self.stop()
        for handler in handlers:
            handler.result()

    async def run_async(self, handle: Callable[[Record], Awaitable[object]], *, tasks: int = 1) -> None:
        """As `run`, with a coroutine function and tasks instead of threads."""
        await self.run_batches_async(lambda records: handle(records[0]), tasks=tasks, max_records=1)

    async def run_batches_async(
        self,
        handle: Callable[[Sequence[Record]], Awaitable[object]],
        *,
        tasks: int = 1,
        max_records: int = 1_000,
        max_wait: float = 0.0,
    ) -> None:
        """As `run_batches`, with a coroutine function and tasks instead of threads."""
        check_limits(tasks, max_records, "tasks")
        self._set_batching(max_records, max_wait)
        try:
            self._begin_reading()
            self._has_handlers = True
            jobs = self._jobs(tasks)
            handlers = [asyncio.create_task(self._handle_all_async(handle, max_records, jobs)) for _ in range(tasks)]
            try:
                # Unlike `gather`, it raises CancelledError only if this task is cancelled.
                await asyncio.wait(handlers, return_when=asyncio.FIRST_COMPLETED)
            except asyncio.CancelledError:
                for handler in handlers:
                    handler.cancel()
                raise
            finally:
                self.stop()
                failures = await asyncio.gather(*handlers, return_exceptions=True)
        finally:
            self._end_run()
            await self._close_async()
        for failure in failures:
            if failure is not None:
                error = HandlerCancelledError() if isinstance(failure, asyncio.CancelledError) else failure
                self._note_death(error)
                raise error
        self._raise_write_failure()

    def pause(self, *shards: int) -> None:
        """Hands out no further records of these shards; without any, of all. The worker keeps its shards."""
        self._source.set_paused(shards, is_paused=True)

    def resume(self, *shards: int) -> None:
        """Undoes `pause` for these shards; without any, for all. Both may be called from any thread."""
        self._source.set_paused(shards, is_paused=False)

    def stats(self) -> Stats:
        """The current state, for health checks and metrics. May be called from any thread."""
        return self._source.stats()

    def stop(self) -> None:
        """Ends the loop, or `run`, after the records that are being handled. May be called from any thread.

        With `order="key"`, the earlier records of their shards are handled too, so that none comes twice.
        """
        with self._lock:
            self._is_stopping = True
            self._source.stop()
            self._waiting.wake_all()

    def _end(self) -> None:
        """Ends the loop, or `run`, without further records."""
        with self._lock:
            self._has_ended = True
            if isinstance(self._source, QueueWork):
                self._source.end()
            self.stop()

    def close(self) -> None:
        """Leaves the group, so that other members get the shards at once. Acknowledgements are saved before.

        Another thread may call this while `run` works: it waits for the handlers for up to 25 s, and then `run`
        returns. In a handler, it is the same as `stop`.
        """
        self.stop()
        if self._has_handlers:
            if threading.get_ident() in self._handling_threads or asyncio._get_running_loop() is not None:
                # The handlers would wait for this thread. `run` leaves the group when they have returned.
                return
            until = time.monotonic() + _HANDLING_SECONDS
            self._waiting.wait_for(lambda: not self._has_handlers or time.monotonic() >= until or None)
            if self._has_handlers:
                _log.warning(
                    "`close` timed out after waiting %g s for handlers, so their records will be redelivered",
                    _HANDLING_SECONDS,
                )
        self._leave()

    def _end_run(self) -> None:
        """Notes that all handlers have returned."""
        with self._lock:
            self._has_handlers = False
            self._waiting.wake_all()

    def _leave(self) -> None:
        """Leaves the group without the records that are being handled."""
        self._end()
        self._loop_writes.is_open = False
        if self._is_started:
            # Each write ends within the timeout of its producer.
            self._waiting.wait_for(lambda: not self._unstored or None)
            self._source.leave()
            self._source.monitor.closed()
        if not self._has_handlers:
            self._awaiter.close()
        self._forget_exit()
        _sigterm.forget(self._stop_aloud)

    async def _close_async(self) -> None:
        await asyncio.to_thread(self.close)
        _sigterm.forget(self._stop_aloud)

    def _start(self) -> None:
        with self._lock:
            if self._is_started or self._is_stopping:
                return
            self._is_started = True
        # A program that ends in the middle of a loop leaves the group too.
        self._forget_exit = _exit.call_at_exit(self._leave)
        self._source.start()

    def _begin_reading(self) -> None:
        """Joins the group. Handles SIGTERM from now on if this is the main thread."""
        self._start()
        if self._stop_on_sigterm and not self._is_stopping:
            _sigterm.watch(self._stop_aloud)

    def _stop_aloud(self) -> None:
        self.stop()
        time.sleep(_EXPLAIN_SECONDS)
        if not self._has_ended:
            _log.warning("the worker will stop when its handlers have returned; a second signal exits immediately")

    def _step(self) -> Record | None:
        """The next record of a loop that acknowledges by itself, if one has arrived."""
        last = self._last
        if last is None or not self._auto_ack or self._queue is not None or self._has_handlers:
            return None
        if self._loop_writes.writes:
            return None
        if (record := last._lease.session.step(last)) is not None:
            self._last = record
        return record

    def _give_to_loop(self, record: Record) -> Record:
        if self._auto_ack:
            _forwarded.current.set(self._loop_writes)
        self._last = record
        return record

    def _finish_last(self) -> None:
        if self._last is not None and self._auto_ack:
            last, self._last = self._last, None
            self._acknowledge([last], self._loop_writes.take())

    def _acknowledge(self, records: Sequence[Record], writes: _forwarded.Writes | None = None) -> None:
        """Acknowledges records as soon as the cluster has stored what their handler has sent."""
        if writes is not None:
            with self._lock:
                self._unstored += 1
            writes.when_stored(partial(self._on_stored, records))
        elif self._queue is None:
            acknowledge(records)
        else:
            for record in records:
                record.ack()

    def _on_stored(self, records: Sequence[Record], failure: BaseException | None) -> None:
        with self._lock:
            self._unstored -= 1
            if failure is None:
                self._acknowledge(records)
            elif self._queue is not None:
                reject(records, failure)
            else:
                self._write_failure = self._write_failure or failure
                self._note_death(failure)
                self._end()
            if self._is_stopping:
                self._waiting.wake_all()

    def _raise_write_failure(self) -> None:
        failure, self._write_failure = self._write_failure, None
        if failure is not None:
            raise failure

    def _note_death(self, error: BaseException) -> None:
        """Shows the error that stops the worker in `stats`, unless it is a request to stop."""
        if not isinstance(error, (asyncio.CancelledError, KeyboardInterrupt)):
            self._source.monitor.died("".join(format_exception_only(error)).strip())

    def _fail_last(self, error: BaseException | None) -> None:
        """Tells `stats` and a queue why the loop has not finished its record."""
        if error is not None:
            self._note_death(error)
        elif self._last is not None and not self._is_stopping:
            self._source.monitor.died("the program has left its loop")
        if self._queue is not None and self._last is not None and isinstance(error, Exception):
            self._last.retry(error)

    def _take_now(self, membership: Membership, limit: int, reserve: bool) -> list[Record] | ShardEvent | None:
        """The next records, `None` if there are none yet, and an empty list if no more will be handed out."""
        if self._has_ended or (self._is_stopping and not membership.has_waiting()):
            return []
        if event := self._shards.begin_event(self._busy):
            return event
        records = membership.take(self._busy, limit)
        if records and reserve:
            lane = lane_name(records[0], by_key=self._by_key)
            self._busy.add(lane)
            self._shards.begin_call(lane)
        return records or None

    def _take(self, limit: int, *, reserve: bool = False) -> Sequence[Record]:
        """Waits for records. Returns none when the worker stops. `reserve` keeps their lane for this thread."""
        if isinstance(source := self._source, QueueWork):
            return source.take(limit)
        take = partial(self._take_now, source, limit, reserve)
        while isinstance(taken := self._waiting.wait_for(take), ShardEvent):
            with self._notifying() as on_shard:
                self._awaiter.call(on_shard, taken)
        return taken

    async def _take_async(self, limit: int, *, reserve: bool = False) -> Sequence[Record]:
        """As `_take`. If the task is cancelled, no record is lost."""
        if self._time_slice.is_over():
            await self._time_slice.renew()
        if isinstance(source := self._source, QueueWork):
            return await source.take_async(limit)
        take = partial(self._take_now, source, limit, reserve)
        while isinstance(taken := await self._waiting.wait_for_async(take), ShardEvent):
            with self._notifying() as on_shard:
                if inspect.isawaitable(result := on_shard(taken)):
                    await result
        return taken

    @contextmanager
    def _notifying(self) -> Iterator[Callable[[ShardEvent], object]]:
        """Surrounds a call of the listener. An exception stops the worker, like that of a handler."""
        assert self._on_shard is not None, "there is an event"
        self._handling_threads.add(threading.get_ident())
        try:
            yield self._on_shard
        except BaseException as error:
            self._note_death(error)
            self._end()
            raise
        finally:
            self._handling_threads.discard(threading.get_ident())
            with self._lock:
                self._shards.end_event()
                self._waiting.wake_all()

    def _free(self, records: Sequence[Record]) -> None:
        """Lets the next records of the lane be handled."""
        with self._lock:
            lane = lane_name(records[0], by_key=self._by_key)
            self._busy.discard(lane)
            self._shards.end_call(lane)
            if self._is_stopping:
                # All other handlers may be done.
                self._waiting.wake_all()
                return
            # This handler takes the next records itself, and one more may be free.
            self._waiting.wake_one()

    @contextmanager
    def _handling(self, records: Sequence[Record], limit: int) -> Iterator[None]:
        """Acknowledges the records if they are handled, and otherwise rejects them or stops the worker.

        A handler whose `limit` is one record runs in the trace of that record.
        """
        leave_trace = _tracing.enter(records[0]) if limit == 1 else None
        thread = threading.get_ident()
        self._handling_threads.add(thread)
        forwarded = _forwarded.Forwarded()
        outer = _forwarded.current.set(forwarded if self._auto_ack else None)
        try:
            yield
            if self._auto_ack:
                self._acknowledge(records, forwarded.take())
        except BaseException as error:
            with self._lock:
                self._source.monitor.failures += len(records)
            if self._queue is not None and reject(records, error):
                return
            if self._queue is None and not isinstance(error, Exception):
                # Such an exception may end the program without a word.
                _log.warning("%s stopped the worker: %r will be redelivered", type(error).__name__, records[0])
            self._note_death(error)
            # Before the lane is free: its next record must not be handled before these.
            self._end()
            raise
        finally:
            forwarded.is_open = False
            _forwarded.current.reset(outer)
            if leave_trace is not None:
                leave_trace()
            self._handling_threads.discard(thread)
            self._free(records)

    def _handle_all(self, call: _Call, limit: int, jobs: Jobs) -> None:
        while records := self._take(limit, reserve=True):
            with self._handling(records, limit):
                if isinstance(self._source, QueueWork) and (seconds := self._source.time_limit):
                    jobs.call(partial(self._call_aside, call, records), records, seconds)
                else:
                    call(records, None)

    def _call_aside(self, call: _Call, records: Sequence[Record], overdue: Future[None]) -> None:
        """Calls the handler in a thread that `close` has to know as that of a handler too."""
        self._handling_threads.add(threading.get_ident())
        try:
            call(records, overdue)
        finally:
            self._handling_threads.discard(threading.get_ident())

    async def _handle_all_async(
        self, handle: Callable[[Sequence[Record]], Awaitable[object]], limit: int, jobs: Jobs
    ) -> None:
        def call(records: Sequence[Record]) -> Awaitable[None]:
            return finish(handle(records), is_thorough=self._auto_ack)

        while records := await self._take_async(limit, reserve=True):
            with self._handling(records, limit):
                if isinstance(self._source, QueueWork):
                    await jobs.call_async(partial(call, records), records, self._source.time_limit)
                else:
                    await call(records)
