"""A node with one queue, which hands out what a test gives it, and notes the calls."""

import threading
import time
from collections import defaultdict
from concurrent import futures

import grpc
from fake_node import fail
from google.protobuf.message import Message

import thalweg
from thalweg._proto import groups_pb2 as proto


class FakeQueue(grpc.GenericRpcHandler):
    """Each text is a record and its receipt. Commas divide packed records."""

    def __init__(self, *texts: str) -> None:
        self.visible = list(texts)
        self.is_full = False
        self.time_limit_ms = 0
        #: What the next calls of a name get in place of success: an answer, or the reason of an error.
        self.script: dict[str, list[str | Message]] = defaultdict(list)
        self.calls: dict[str, list[Message]] = defaultdict(list)
        #: The connections that calls of a name came on.
        self.peers: dict[str, set[str]] = defaultdict(set)
        self.lock = threading.Lock()
        self.server = grpc.server(futures.ThreadPoolExecutor(8), handlers=[self], options=[("grpc.so_reuseport", 0)])
        self.address = f"127.0.0.1:{self.server.add_insecure_port('127.0.0.1:0')}"
        self.server.start()

    def __enter__(self) -> "FakeQueue":
        return self

    def __exit__(self, *_: object) -> None:
        self.server.stop(None).wait()

    def worker(self, **options: object) -> thalweg.Worker:
        cluster = thalweg.Cluster(self.address)
        return thalweg.Worker("orders", "mail", queue=True, cluster=cluster, connect_timeout=60, **options)

    def receipts(self, name: str) -> list[str]:
        return [receipt for request in list(self.calls[name]) for receipt in request.receipts]

    def rejections(self) -> dict[str, proto.RejectRequest]:
        return {receipt: request for request in list(self.calls["Reject"]) for receipt in request.receipts}

    def service(self, details: grpc.HandlerCallDetails) -> grpc.RpcMethodHandler:
        name = details.method.rpartition("/")[2]
        return grpc.unary_unary_rpc_method_handler(
            lambda request, context: self.answer(name, request, context).SerializeToString(),
            getattr(proto, f"{name}Request").FromString,
        )

    def answer(self, name: str, request: Message, context: grpc.ServicerContext) -> Message:
        self.calls[name].append(request)
        self.peers[name].add(context.peer())
        if self.script[name]:
            scripted = self.script[name].pop(0)
            return scripted if isinstance(scripted, Message) else fail(context, scripted)
        if name == "CreateQueue":
            return proto.CreateQueueResponse(queue=proto.Queue(settings=proto.QueueSettings(max_receives=6)))
        return self.receive(request) if name == "Receive" else proto.ReceiptsResponse()

    def receive(self, request: proto.ReceiveRequest) -> proto.ReceiveResponse:
        if not self.visible:
            time.sleep(0.05)
        with self.lock:
            limit = 1 if "alone" in self.visible else request.limit
            texts, self.visible = self.visible[:limit], self.visible[limit:]
        response = proto.ReceiveResponse(visibility_ms=request.visibility_ms or 30_000, full=self.is_full)
        response.time_limit_ms = self.time_limit_ms
        for text in texts:
            records = [proto.WorkRecord(data=part.encode()) for part in text.split(",") if part]
            response.records.add(receipt=text, records=records, receive_count=2, alone=text == "alone")
        return response
