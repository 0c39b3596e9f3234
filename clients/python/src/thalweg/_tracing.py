"""Carries OpenTelemetry's trace from a producer to a handler, as W3C's `traceparent`.

Holds: nothing of OpenTelemetry is imported unless the program has loaded its API for traces.
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from functools import cache, partial
from importlib import import_module
from typing import Any

from thalweg._record import ReadRecord

_API = "opentelemetry.trace"
_TRACEPARENT = "traceparent"


def traceparent() -> str:
    """That of the current span; empty if there is none."""
    if _API not in sys.modules or (propagator := _propagator()) is None:
        return ""
    carrier: dict[str, str] = {}
    propagator.inject(carrier)
    return carrier.get(_TRACEPARENT, "")


def enter(record: ReadRecord) -> Callable[[], None] | None:
    """Makes the trace of the record the current one, if it has one. The returned function ends that."""
    if _API not in sys.modules or not (value := record.header(_TRACEPARENT)) or (propagator := _propagator()) is None:
        return None
    context = import_module("opentelemetry.context")
    # The propagator ignores a value that is malformed.
    extracted = propagator.extract({_TRACEPARENT: value.decode(errors="replace")}, context.get_current())
    return partial(context.detach, context.attach(extracted))


@cache
def _propagator() -> Any:
    """`None` if the loaded module is a stand-in, as in a test that blocks the import."""
    try:
        return import_module(f"{_API}.propagation.tracecontext").TraceContextTextMapPropagator()
    except ImportError:
        return None
