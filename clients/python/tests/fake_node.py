"""Nodes that answer calls, and fail as a test wants."""

import threading
import time
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from concurrent import futures
from typing import NoReturn

import grpc
from google.protobuf.any_pb2 import Any
from google.protobuf.message import Message
from google.rpc.error_details_pb2 import ErrorInfo
from google.rpc.status_pb2 import Status

from thalweg._proto.error_pb2 import Error
from thalweg._proto.groups_pb2 import WorkRecord
from thalweg._proto.plain_pb2 import (
    FollowPosition,
    FollowRequest,
    FollowResponse,
    PutFailure,
    PutRequest,
    PutResponse,
    PutResult,
)

METHOD = "/thalweg.v1.PlainRecordService/PutStream"
REQUEST_ID = "request-1"
OLD_NODE = "old node"
Answer = Callable[["FakeCluster", PutRequest], PutResponse | None]


class FakeCluster:
    """What the nodes have written, by producer and request."""

    def __init__(self) -> None:
        self.lock = threading.Lock()
        self.results: dict[tuple[bytes, int], list[PutResult]] = {}
        #: The records of each partition key, in order.
        self.written: dict[str, list[bytes]] = defaultdict(list)
        #: All requests, in the order of their arrival.
        self.requests: list[PutRequest] = []

    def write(self, request: PutRequest) -> PutResponse:
        """Writes a request, unless that was done before."""
        with self.lock:
            name = (request.producer_id, request.number)
            assert name not in self.results or request.is_retry
            if name not in self.results:
                for record in request.records:
                    self.written[record.partition_key].append(record.data)
                first = sum(map(len, self.results.values()))
                self.results[name] = [
                    PutResult(shard=0, sequence_number=str(first + place)) for place in range(len(request.records))
                ]
            return PutResponse(number=request.number, results=self.results[name])


def refuse(request: PutRequest, reason: "Error.Reason", message: str) -> PutResponse:
    return PutResponse(number=request.number, refused=PutFailure(reason=reason, message=message))


class FakeNode(grpc.GenericRpcHandler):
    """Answers each request with `answer`. Where that is nothing, the call ends with `status` and without an answer."""

    def __init__(
        self,
        cluster: FakeCluster,
        answer: Answer = FakeCluster.write,
        status: grpc.StatusCode = grpc.StatusCode.UNAVAILABLE,
    ) -> None:
        self.cluster = cluster
        self.answer = answer
        self.status = status
        self.server = grpc.server(
            futures.ThreadPoolExecutor(8),
            handlers=[self],
            options=[("grpc.max_receive_message_length", 16 * 1024 * 1024), ("grpc.so_reuseport", 0)],
        )
        self.address = f"127.0.0.1:{self.server.add_insecure_port('127.0.0.1:0')}"
        self.server.start()

    def __enter__(self) -> "FakeNode":
        return self

    def __exit__(self, *_: object) -> None:
        self.server.stop(None).wait()

    def service(self, details: grpc.HandlerCallDetails) -> grpc.RpcMethodHandler | None:
        if details.method != METHOD:
            return None
        return grpc.stream_stream_rpc_method_handler(self.put, PutRequest.FromString, PutResponse.SerializeToString)

    def put(self, requests: Iterator[PutRequest], context: grpc.ServicerContext) -> Iterator[PutResponse]:
        context.send_initial_metadata([("x-request-id", REQUEST_ID)])
        for request in requests:
            with self.cluster.lock:
                self.cluster.requests.append(request)
            response = self.answer(self.cluster, request)
            if response is None:
                context.abort(self.status, "the call breaks")
            yield response


class RefusingNode(grpc.GenericRpcHandler):
    """Fails each call with one answer for the next of these reasons. An empty one loses the answer.

    Where there is a message in place of a reason, the node answers with it. `OLD_NODE` means that it does not know the
    call.
    """

    def __init__(self, *reasons: str | Message) -> None:
        self.reasons = list(reasons)
        self.server = grpc.server(futures.ThreadPoolExecutor(1), handlers=[self], options=[("grpc.so_reuseport", 0)])
        self.address = f"127.0.0.1:{self.server.add_insecure_port('127.0.0.1:0')}"
        self.server.start()

    def __enter__(self) -> "RefusingNode":
        return self

    def __exit__(self, *_: object) -> None:
        self.server.stop(None).wait()

    def service(self, details: grpc.HandlerCallDetails) -> grpc.RpcMethodHandler:
        return grpc.unary_unary_rpc_method_handler(self.refuse)

    def refuse(self, request: bytes, context: grpc.ServicerContext) -> bytes:
        reason = self.reasons.pop(0)
        if isinstance(reason, Message):
            return reason.SerializeToString()
        return fail(context, reason)


def fail(context: grpc.ServicerContext, reason: str) -> NoReturn:
    """Ends a call as `RefusingNode` does. `THROTTLED for 500` asks for a delay of 500 ms."""
    if reason == OLD_NODE:
        context.abort(grpc.StatusCode.UNIMPLEMENTED, "unknown method")
    if reason:
        detail = Any()
        reason, _, delay_ms = reason.partition(" for ")
        detail.Pack(ErrorInfo(reason=reason, domain="thalweg", metadata={"applied": "no", "retry_after_ms": delay_ms}))
        status = Status(code=grpc.StatusCode.FAILED_PRECONDITION.value[0], message=reason, details=[detail])
        context.set_trailing_metadata([("grpc-status-details-bin", status.SerializeToString())])
        context.abort(grpc.StatusCode.FAILED_PRECONDITION, reason)
    context.abort(grpc.StatusCode.UNAVAILABLE, "the call breaks")


class FollowedNode(grpc.GenericRpcHandler):
    """Answers Follow with the records of `shards`, a text each, one in a response. Their index is their arrival.

    Each call breaks after the next number of responses in `breaks`. After the last one, calls go on to their end. The
    first responses come after `delays`, in seconds.
    """

    def __init__(
        self, shards: list[list[str]], breaks: Iterable[int] = (), *, delays: Iterable[float] = (), is_old: bool = False
    ) -> None:
        self.shards = shards
        self.breaks = list(breaks)
        self.delays = list(delays)
        self.is_old = is_old
        self.requests: list[FollowRequest] = []
        #: How many responses were taken from the node, and how many calls have ended.
        self.sent = 0
        self.ended = 0
        # Accepts any number of PINGs, as a node does.
        options = [("grpc.so_reuseport", 0), ("grpc.http2.max_ping_strikes", 0)]
        self.server = grpc.server(futures.ThreadPoolExecutor(8), handlers=[self], options=options)
        self.address = f"127.0.0.1:{self.server.add_insecure_port('127.0.0.1:0')}"
        self.server.start()

    def __enter__(self) -> "FollowedNode":
        return self

    def __exit__(self, *_: object) -> None:
        self.server.stop(None).wait()

    def service(self, details: grpc.HandlerCallDetails) -> grpc.RpcMethodHandler | None:
        if details.method != "/thalweg.v1.PlainRecordService/Follow":
            return None
        return grpc.unary_stream_rpc_method_handler(
            self.follow, FollowRequest.FromString, FollowResponse.SerializeToString
        )

    def follow(self, request: FollowRequest, context: grpc.ServicerContext) -> Iterator[FollowResponse]:
        self.requests.append(request)
        left = self.breaks.pop(0) if self.breaks else None
        try:
            for response in self.responses(request, context):
                if left == 0:
                    context.abort(grpc.StatusCode.UNAVAILABLE, "the call breaks")
                left = left if left is None else left - 1
                until = time.monotonic() + (self.delays.pop(0) if self.delays else 0)
                while context.is_active() and time.monotonic() < until:
                    time.sleep(0.01)
                yield response
                self.sent += 1
        finally:
            self.ended += 1

    def responses(self, request: FollowRequest, context: grpc.ServicerContext) -> Iterator[FollowResponse]:
        counts = [len(texts) for texts in self.shards]
        ends = [position.next_index for position in request.end.positions] or counts
        at = [0 if request.start.trim_horizon else count for count in counts]
        for position in request.positions:
            at[position.shard] = position.next_index
        yield FollowResponse(
            stream_id=7,
            positions=[FollowPosition(shard=shard, next_index=index) for shard, index in enumerate(at)],
            ends=[FollowPosition(shard=shard, next_index=index) for shard, index in enumerate(ends)]
            if request.HasField("end") and not self.is_old
            else [],
        )
        while context.is_active():
            for shard, index in enumerate(at):
                if index < (ends[shard] if request.HasField("end") else len(self.shards[shard])):
                    at[shard] += 1
                    record = WorkRecord(sequence_number=str(index), data=self.shards[shard][index].encode())
                    yield FollowResponse(
                        stream_id=7, records=[record], positions=[FollowPosition(shard=shard, next_index=index + 1)]
                    )
                    break
            else:
                if request.HasField("end"):
                    return
                time.sleep(0.01)
