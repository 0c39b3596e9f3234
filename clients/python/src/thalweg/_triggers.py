"""Creating, describing, purging and deleting triggers."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import datetime

from thalweg._calls import Service, duration_ms, time_of
from thalweg._cluster import Cluster
from thalweg._errors import QueueNotFoundError, TriggerNotFoundError, check_kept
from thalweg._groups import ShardProgress, Start, progress_of, start_message
from thalweg._proto import trigger_pb2 as proto


@dataclass(frozen=True)
class Trigger:
    """A trigger: the nodes call a webhook or a function with the records of a stream."""

    name: str
    stream: str
    #: One of these two is empty.
    url: str
    function: str
    #: The stream for records that are given up; empty if none is.
    dead_letters: str
    header_names: tuple[str, ...]
    paused: bool
    created: datetime


@dataclass(frozen=True)
class TriggerDescription:
    """A trigger with its positions."""

    trigger: Trigger
    #: What keeps nodes from calling.
    problems: tuple[str, ...]
    shards: tuple[ShardProgress, ...]


class Triggers:
    """The triggers of a cluster."""

    def __init__(self, cluster: Cluster | None = None, *, timeout: float = 10.0) -> None:
        """Uses the cluster that the environment names by default. `timeout` limits each call, in seconds."""
        self._service = Service("TriggerService", cluster or Cluster(), timeout)

    def create(
        self,
        stream: str,
        trigger: str,
        *,
        url: str = "",
        secret: str = "",
        headers: Mapping[str, str] | None = None,
        function: str = "",
        start: Start = "trim-horizon",
        paused: bool = False,
        batch_size: int | None = None,
        batch_bytes: int | None = None,
        window: float | None = None,
        filters: Sequence[str] = (),
        sql_filter: str = "",
        lanes: int | None = None,
        concurrency: int | None = None,
        call_timeout: float | None = None,
        dead_letters: str = "",
        retries: int | None = None,
        max_age: float | None = None,
        halve: bool = False,
    ) -> Trigger:
        """Creates a trigger for either `url` or `function`. Repeating the call changes nothing.

        A webhook needs a `secret`, which signs its calls: `whsec_` and 24 to 64 random bytes in Base64. The other
        settings and their defaults are those of `thalweg trigger create`, with durations in seconds.
        """
        if isinstance(filters, str):
            raise TypeError("`filters` is a string, but must be a list of patterns")
        settings = proto.TriggerSettings(
            url=url,
            function=function,
            batch_size=batch_size,
            batch_bytes=batch_bytes,
            window_ms=duration_ms(window, "window"),
            filters=filters,
            sql_filter=sql_filter,
            lanes=lanes,
            concurrency=concurrency,
            timeout_ms=duration_ms(call_timeout, "call_timeout"),
            dead_letters=dead_letters,
            retries=retries,
            max_age_ms=duration_ms(max_age, "max_age"),
            halve=halve,
        )
        request = proto.CreateTriggerRequest(
            name=trigger,
            stream_name=stream,
            settings=settings,
            start=start_message(start),
            secret=secret,
            paused=paused,
            headers=headers,
        )
        made = self._service.call("CreateTrigger", request, proto.CreateTriggerResponse).trigger
        check_kept(
            f"trigger `{trigger}`",
            headers=not headers or bool(made.header_names),
            batch_bytes=batch_bytes is None or made.settings.HasField("batch_bytes"),
            sql_filter=not sql_filter or bool(made.settings.sql_filter),
        )
        return _trigger(made)

    def describe(self, trigger: str) -> TriggerDescription:
        """Returns what a trigger waits for, and how far it is behind in each shard."""
        request = proto.DescribeTriggerRequest(name=trigger)
        with _of_trigger():
            described = self._service.call("DescribeTrigger", request, proto.DescribeTriggerResponse)
        return TriggerDescription(
            trigger=_trigger(described.trigger),
            problems=tuple(node.problem for node in described.nodes if node.problem),
            shards=tuple(map(progress_of, described.shards)),
        )

    def purge(self, trigger: str) -> None:
        """Lets a trigger pass over all records that have arrived. The stream keeps them."""
        request = proto.SeekTriggerRequest(name=trigger, start=start_message("latest"))
        with _of_trigger():
            # A second attempt would pass over the records since the first.
            self._service.call("SeekTrigger", request, proto.SeekTriggerResponse, is_idempotent=False)

    def delete(self, trigger: str) -> None:
        """Deletes a trigger, its positions and its secrets. Its dead letters stay."""
        request = proto.DeleteTriggerRequest(name=trigger)
        with _of_trigger():
            self._service.call("DeleteTrigger", request, proto.DeleteTriggerResponse, done=QueueNotFoundError)


@contextmanager
def _of_trigger() -> Iterator[None]:
    """The cluster has one reason for a missing queue and a missing trigger."""
    try:
        yield
    except QueueNotFoundError as error:
        raise TriggerNotFoundError(str(error), reason=error.reason, request_id=error.request_id) from None


def _trigger(trigger: proto.Trigger) -> Trigger:
    return Trigger(
        name=trigger.name,
        stream=trigger.stream_name,
        url=trigger.settings.url,
        function=trigger.settings.function,
        dead_letters=trigger.settings.dead_letters,
        header_names=tuple(trigger.header_names),
        paused=trigger.paused,
        created=time_of(trigger.created_ms),
    )
