"""Does what the conformance tests ask, with the library. tests/clients/conformance/README.md describes the commands."""

from __future__ import annotations

import asyncio
import json
import os
import sys
import threading
import time
from collections.abc import Callable, Coroutine, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import asdict
from datetime import datetime, timezone
from functools import partial
from itertools import islice
from typing import Any, Literal

import thalweg

Command = dict[str, Any]

_THREADS = 8
_QUEUE_THREADS = 16
_CRASH_CODE = 70
# Longer than a busy machine needs for anything.
_TIMEOUT = 60.0
_output = threading.Lock()
_workers: dict[str, thalweg.Worker] = {}
_stats: dict[str, Callable[[], thalweg.Stats]] = {}
_collected: dict[tuple[str, int], list[thalweg.Record]] = {}
#: The event loops of the commands that are `asynchronous`.
_loops: dict[str, asyncio.AbstractEventLoop] = {}


class HandlerError(RuntimeError):
    """The failure that a record has asked for."""


def emit(event: str, id_: str, **fields: object) -> None:
    """Writes one event."""
    line = json.dumps({"event": event, "id": id_, **fields})
    with _output:
        print(line, flush=True)


def failure(error: thalweg.ThalwegError) -> dict[str, object]:
    """The fields that tell of an error."""
    return {"reason": error.reason, "perhaps_applied": error.perhaps_applied, "message": str(error)}


def emit_outcome(id_: str, number: int, delivery: Future[thalweg.Position]) -> None:
    """Writes whether a record was written."""
    error = delivery.exception()
    if isinstance(error, thalweg.ThalwegError):
        emit("failed", id_, n=number, **failure(error))
    else:
        emit("written", id_, n=number, **delivery.result()._asdict())


def timeout_of(command: Command) -> float:
    """The timeout in seconds."""
    return float(command.get("timeout_ms", 0)) / 1000 or _TIMEOUT


def compute(command: Command) -> None:
    """Keeps the thread busy for `compute_ms`."""
    until = time.monotonic() + command.get("compute_ms", 0) / 1000
    while time.monotonic() < until:
        pass


def run_on_loop(id_: str, work: Coroutine[object, object, None]) -> None:
    """Runs a command on an event loop, which also has to answer `stats`."""

    async def run() -> None:
        _loops[id_] = asyncio.get_running_loop()
        try:
            await work
        finally:
            del _loops[id_]
            await asyncio.sleep(0)

    asyncio.run(run())


def create_stream(command: Command) -> None:
    """Creates a stream."""
    thalweg.Streams(timeout=_TIMEOUT).create(command["stream"], command["shards"])


def create_group(command: Command) -> None:
    """Creates a consumer group at the oldest records."""
    thalweg.Groups(timeout=timeout_of(command)).create(command["stream"], command["group"])


def produce(command: Command) -> None:
    """Writes numbered records in order."""
    id_ = command["id"]
    with thalweg.Producer(command["stream"], timeout=timeout_of(command)) as producer:
        _stats[id_] = producer.stats
        for number in range(command["records"]):
            text = f"{id_} {number}".ljust(command["bytes"])
            delivery = producer.send(f"{id_}-{number % command['keys']}", text)
            delivery.add_done_callback(partial(emit_outcome, id_, number))
            time.sleep(command["pause_ms"] / 1000)
        if "close_ms" in command:
            producer.close(command["close_ms"] / 1000)


def put(command: Command) -> None:
    """Writes one record."""
    with thalweg.Producer(command["stream"], timeout=_TIMEOUT) as producer:
        delivery = producer.send(command["key"], " " * command["bytes"])
        emit("written", command["id"], n=0, **delivery.result()._asdict())


def flush_elsewhere(command: Command) -> None:
    """Sends a record to a missing stream, lets another thread flush, and closes the producer."""

    def report(name: str, call: Callable[[], None]) -> None:
        try:
            call()
        except thalweg.StreamNotFoundError:
            emit("raised", command["id"], call=name)

    options = {name: value for name, value in command.items() if name == "strict_flush"}
    producer = thalweg.Producer(command["stream"], timeout=_TIMEOUT, **options)
    producer.send("key", "data")
    with ThreadPoolExecutor(1) as other:
        other.submit(report, "flush", producer.flush).result()
    report("close", producer.close)


def misbehave(data: bytes) -> None:
    """Does what the beginning of the data asks for."""
    match data.partition(b" ")[0]:
        case b"print":
            with _output:
                print("# as told", flush=True)
        case b"crash":
            os._exit(_CRASH_CODE)
        case b"hang":
            threading.Event().wait()
        case b"cancel":
            raise asyncio.CancelledError


def work(command: Command) -> None:
    """Handles records until the worker is stopped."""
    id_ = command["id"]
    worker = _workers[id_]
    _stats[id_] = worker.stats

    def handle_all(records: Sequence[thalweg.Record]) -> None:
        if command.get("events"):
            emit("batch", id_, shard=records[0].shard, records=len(records))
        for record in records:
            emit(
                "handled",
                id_,
                shard=record.shard,
                sequence_number=record.sequence_number,
                token=record.token,
                receive_count=record.receive_count,
                key=record.partition_key,
                data=record.data.decode().rstrip(" "),
            )
        misbehave(records[0].data)
        compute(command)
        time.sleep(command["handle_ms"] / 1000)
        if records[0].data.startswith(b"fail"):
            raise HandlerError("as told")

    def handle(record: thalweg.Record) -> None:
        handle_all([record])
        if record.data.startswith(b"hopeless"):
            record.give_up("as told")

    async def handle_async(record: thalweg.Record) -> None:
        handle(record)

    async def loop_async() -> None:
        async with worker:
            async for record in worker:
                handle(record)

    handlers = _QUEUE_THREADS if "queue" in command else _THREADS
    match command.get("form", "shards"):
        case "shards" | "keys" if command.get("asynchronous"):
            run_on_loop(id_, worker.run_async(handle_async, tasks=handlers))
        case "loop" if command.get("asynchronous"):
            run_on_loop(id_, loop_async())
        case "shards" | "keys":
            worker.run(handle, threads=handlers)
        case "loop":
            with worker:
                for record in worker:
                    handle(record)
        case "batches" | "key_batches":
            wait = command.get("batch_wait_ms", 0) / 1000
            worker.run_batches(
                handle_all, threads=_THREADS, max_records=command.get("batch_records", 1_000), max_wait=wait
            )
        case "collect":
            for record in worker:
                handle(record)
                _collected.setdefault((id_, record.shard), []).append(record)
        case form:
            raise ValueError(f"unknown form: {form}")


def on_shard(id_: str, event: thalweg.ShardEvent) -> None:
    """Writes the event, and acknowledges what was collected."""
    emit("shard", id_, kind=event.kind, shard=event.shard)
    for record in _collected.pop((id_, event.shard), []):
        record.ack()


def control(command: Command) -> None:
    """Pauses or resumes a worker if the command says so, and writes the statistics."""
    if command["do"] != "stats":
        getattr(_workers[command["id"]], command["do"])(*command["only"])
    stats = _stats.get(command["id"], thalweg.Stats)()
    emit("stats", command["id"], **asdict(stats), lag_ms=stats.lag * 1000)


def new_worker(command: Command) -> thalweg.Worker:
    """The worker of a `work` command."""
    if queue := command.get("queue"):
        stream, visibility, receives = command["stream"], queue["visibility_ms"] / 1000, queue["max_receives"]
        return thalweg.Worker(
            stream,
            stream,
            queue=True,
            visibility=visibility,
            max_receives=receives,
            time_limit=queue["time_limit_ms"] / 1000 or None,
            connect_timeout=timeout_of(command),
        )
    order: Literal["shard", "key"] = "key" if command.get("form") in {"keys", "key_batches"} else "shard"
    return thalweg.Worker(
        command["stream"],
        command["group"],
        member=command["member"],
        order=order,
        connect_timeout=timeout_of(command),
        auto_ack=command.get("form") != "collect",
        on_shard=partial(on_shard, command["id"]) if command.get("events") else None,
    )


def follow(command: Command) -> None:
    """Reads the first records of a stream as they arrive."""
    start = datetime.fromtimestamp(command.get("start_ms", 1) / 1000, timezone.utc)

    def handle(record: thalweg.ReadRecord) -> None:
        emit("read", command["id"], data=record.data.decode().rstrip())
        compute(command)

    async def loop_async() -> None:
        for _ in range(command["records"]):
            handle(await anext(records))

    with thalweg.read(command["stream"], start=start, follow=True, timeout=timeout_of(command)) as records:
        _stats[command["id"]] = records.stats
        if command.get("asynchronous"):
            run_on_loop(command["id"], loop_async())
        else:
            for record in islice(records, command["records"]):
                handle(record)


# `work` is done when the worker has stopped, so `stop` has no event of its own.
_ACTIONS: dict[str, Callable[[Command], None]] = {
    "create_stream": create_stream,
    "create_group": create_group,
    "flush_elsewhere": flush_elsewhere,
    "follow": follow,
    "produce": produce,
    "put": put,
    "work": work,
}


def perform(command: Command) -> None:
    """Carries out a command, and tells its end."""
    try:
        _ACTIONS[command["do"]](command)
    except thalweg.ThalwegError as error:
        emit("error", command["id"], **failure(error))
    except HandlerError:
        emit("died", command["id"])
    else:
        if command["do"] != "put":
            emit("done", command["id"])


def main() -> None:
    """Reads commands until the input ends."""
    threads = []
    for line in sys.stdin:
        command = json.loads(line)
        if command["do"] == "stop":
            _workers[command["id"]].stop()
            continue
        if command["do"] in ("pause", "resume", "stats"):
            if loop := _loops.get(command["id"]):
                loop.call_soon_threadsafe(control, command)
            else:
                control(command)
            continue
        if command["do"] == "work":
            _workers[command["id"]] = new_worker(command)
        thread = threading.Thread(target=perform, args=(command,))
        thread.start()
        threads.append(thread)
    for worker in list(_workers.values()):
        worker.stop()
    for thread in threads:
        thread.join()


main()
