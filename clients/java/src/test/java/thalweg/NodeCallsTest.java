package thalweg;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.google.protobuf.Any;
import com.google.rpc.Code;
import com.google.rpc.ErrorInfo;
import io.grpc.Metadata;
import io.grpc.Server;
import io.grpc.Status;
import io.grpc.StatusRuntimeException;
import io.grpc.netty.shaded.io.grpc.netty.NettyServerBuilder;
import io.grpc.protobuf.StatusProto;
import io.grpc.stub.StreamObserver;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.time.Instant;
import java.util.ArrayDeque;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Queue;
import java.util.function.Consumer;
import javax.crypto.AEADBadTagException;
import javax.net.ssl.SSLException;
import org.junit.jupiter.api.Test;
import thalweg.proto.v1.CreateStreamRequest;
import thalweg.proto.v1.CreateStreamResponse;
import thalweg.proto.v1.DeleteStreamRequest;
import thalweg.proto.v1.DeleteStreamResponse;
import thalweg.proto.v1.DescribeStreamRequest;
import thalweg.proto.v1.DescribeStreamResponse;
import thalweg.proto.v1.GroupServiceGrpc.GroupServiceImplBase;
import thalweg.proto.v1.SeekGroupRequest;
import thalweg.proto.v1.SeekGroupResponse;
import thalweg.proto.v1.StreamServiceGrpc.StreamServiceImplBase;
import thalweg.proto.v1.StreamSummary;
import thalweg.proto.v1.UpdateShardCountRequest;
import thalweg.proto.v1.UpdateShardCountResponse;

/** Calls with one answer, to a node that fails. */
class NodeCallsTest {
    /** In place of a reason: the node does not know the call. */
    private static final String OLD_NODE = "old node";

    /** When the stream of the node was made. If this is null, the node refuses to describe it. */
    private Instant created = Instant.EPOCH;

    @Test
    void aChangeWhoseAnswerWasLostIsNotReportedAsRefused() throws IOException {
        withNode(streams -> streams.delete("orders"), "", "STREAM_NOT_FOUND");
        ThalwegException lost = assertThrows(ThalwegException.class, () -> setShards("", "LIMIT_EXCEEDED"));
        assertEquals("LIMIT_EXCEEDED", lost.reason());
        assertTrue(lost.perhapsApplied());
        assertFalse(assertThrows(InUseException.class, () -> setShards("IN_USE")).perhapsApplied());
    }

    @Test
    void aThrottledCallWaitsAsLongAsTheNodeAsks() {
        long began = System.nanoTime();
        assertThrows(InUseException.class, () -> setShards("THROTTLED for 2000", "IN_USE"));
        assertTrue(System.nanoTime() - began >= 2_000_000_000L);
    }

    @Test
    void earlierAttemptsDoNotUseUpTheGraceForOutdatedNodes() {
        assertThrows(InUseException.class, () -> setShards("THROTTLED for 1000", "STREAM_NOT_FOUND", "IN_USE"));
    }

    @Test
    void aSeekIsNotRepeatedAfterAnUnknownOutcome() throws IOException {
        ThalwegException lost = assertThrows(UnavailableException.class, () -> seek("", "IN_USE"));
        assertTrue(lost.perhapsApplied());
        assertFalse(assertThrows(InUseException.class, () -> seek("UNAVAILABLE", "IN_USE")).perhapsApplied());
    }

    @Test
    void aCallThatANodeDoesNotKnowYetIsMadeAtAnotherOneAndReportedIfNoneKnowsIt() {
        assertThrows(InUseException.class, () -> setShards(OLD_NODE, "IN_USE"));
        String[] all = Collections.nCopies(99, OLD_NODE).toArray(String[]::new);
        String message = assertThrows(InvalidRequestException.class, () -> setShards(all)).getMessage();
        assertTrue(message.contains("upgrade it"), message);
    }

    @Test
    void whatTheClusterCannotDoAtPresentHasOneClass() {
        for (String reason :
                List.of("UNAVAILABLE", "THROTTLED", "DISK_FULL", "TIMEOUT", "OUTCOME_UNKNOWN", "CORRUPT_DATA")) {
            assertInstanceOf(UnavailableException.class, Errors.create(reason, "not now", false, ""));
        }
    }

    @Test
    void aStreamThatIsOlderThanTheCallWasNotCreatedByIt() throws IOException {
        created = Instant.now();
        withNode(streams -> assertEquals("orders", streams.create("orders").name()), "", "ALREADY_EXISTS");
        created = Instant.now().minusSeconds(3600);
        ThalwegException exists =
                assertThrows(
                        AlreadyExistsException.class,
                        () -> withNode(streams -> streams.create("orders"), "", "ALREADY_EXISTS"));
        assertFalse(exists.perhapsApplied());
    }

    @Test
    void aCreationStaysPerhapsAppliedIfTheStreamCannotBeDescribed() {
        created = null;
        String[] reasons = {"", "ALREADY_EXISTS", "IN_USE"};
        Consumer<Streams> create = streams -> streams.create("orders");
        assertTrue(assertThrows(InUseException.class, () -> withNode(create, reasons)).perhapsApplied());
    }

    @Test
    void aDamagedTlsRecordLeavesTheOutcomeUnknown() {
        Status damaged = Status.UNAVAILABLE.withCause(new SSLException(new AEADBadTagException()));
        assertTrue(Errors.fromStatus(damaged, new Metadata(), Endpoint.parse("127.0.0.1:1"), "").perhapsApplied());
    }

    private void seek(String... reasons) throws IOException {
        withCluster(cluster -> new Groups(cluster, Eventually.LIMIT).seek("orders", "billing", Start.LATEST), reasons);
    }

    private void setShards(String... reasons) throws IOException {
        withNode(streams -> streams.setShards("orders", 2), reasons);
    }

    private void withNode(Consumer<Streams> change, String... reasons) throws IOException {
        withCluster(cluster -> change.accept(new Streams(cluster, Eventually.LIMIT)), reasons);
    }

    /** The node fails each attempt for the next of the reasons. An empty one loses the answer. */
    private void withCluster(Consumer<Cluster> change, String... reasons) throws IOException {
        Queue<String> left = new ArrayDeque<>(List.of(reasons));
        GroupServiceImplBase groups =
                new GroupServiceImplBase() {
                    @Override
                    public void seekGroup(SeekGroupRequest request, StreamObserver<SeekGroupResponse> response) {
                        refuse(left, response);
                    }
                };
        StreamServiceImplBase streams =
                new StreamServiceImplBase() {
                    @Override
                    public void createStream(
                            CreateStreamRequest request, StreamObserver<CreateStreamResponse> response) {
                        refuse(left, response);
                    }

                    @Override
                    public void describeStream(
                            DescribeStreamRequest request, StreamObserver<DescribeStreamResponse> response) {
                        if (created == null) {
                            refuse(left, response);
                            return;
                        }
                        StreamSummary.Builder stream = StreamSummary.newBuilder().setName(request.getName());
                        stream.setCreatedMs(created.toEpochMilli());
                        response.onNext(DescribeStreamResponse.newBuilder().setStream(stream).build());
                        response.onCompleted();
                    }

                    @Override
                    public void updateShardCount(
                            UpdateShardCountRequest request, StreamObserver<UpdateShardCountResponse> response) {
                        refuse(left, response);
                    }

                    @Override
                    public void deleteStream(
                            DeleteStreamRequest request, StreamObserver<DeleteStreamResponse> response) {
                        refuse(left, response);
                    }
                };
        InetSocketAddress local = new InetSocketAddress("127.0.0.1", 0);
        Server server = NettyServerBuilder.forAddress(local).addService(groups).addService(streams).build().start();
        try {
            Cluster cluster = new Cluster.Builder(Map.of()).endpoints("127.0.0.1:" + server.getPort()).build();
            change.accept(cluster);
        } finally {
            server.shutdownNow();
        }
    }

    private static void refuse(Queue<String> reasons, StreamObserver<?> response) {
        String reason = reasons.remove();
        response.onError(
                switch (reason) {
                    case "" -> Status.UNAVAILABLE.asException();
                    case OLD_NODE -> Status.UNIMPLEMENTED.asException();
                    default -> refusal(reason);
                });
    }

    static StatusRuntimeException refusal(String reason) {
        // `THROTTLED for 500` asks for a delay of 500 ms.
        String[] parts = reason.split(" for ");
        ErrorInfo.Builder info = ErrorInfo.newBuilder().setDomain("thalweg").setReason(parts[0]);
        if (parts.length > 1) {
            info.putMetadata("retry_after_ms", parts[1]);
        }
        return StatusProto.toStatusRuntimeException(
                com.google.rpc.Status.newBuilder()
                        .setCode(Code.FAILED_PRECONDITION_VALUE)
                        .addDetails(Any.pack(info.build()))
                        .build());
    }
}
