package thalweg;

import java.time.Duration;
import java.util.Optional;
import java.util.function.Supplier;
import thalweg.proto.v1.CreateTriggerRequest;
import thalweg.proto.v1.DeleteTriggerRequest;
import thalweg.proto.v1.DeleteTriggerResponse;
import thalweg.proto.v1.DescribeTriggerRequest;
import thalweg.proto.v1.SeekTriggerRequest;
import thalweg.proto.v1.Trigger;
import thalweg.proto.v1.TriggerServiceGrpc;
import thalweg.proto.v1.TriggerSettings;

/** The triggers of a cluster. */
public final class Triggers {
    private final NodeCalls calls;

    /** Those of the cluster that the environment names. */
    public Triggers() {
        this(Cluster.fromEnvironment());
    }

    /**
     * Those of a cluster, with 10 s for each call.
     *
     * @param cluster the cluster
     */
    public Triggers(Cluster cluster) {
        this(cluster, NodeCalls.DEFAULT_TIMEOUT);
    }

    /**
     * Those of a cluster.
     *
     * @param cluster the cluster
     * @param timeout limits each call
     */
    public Triggers(Cluster cluster, Duration timeout) {
        this.calls = new NodeCalls(cluster, timeout);
    }

    /**
     * Creates a trigger. Repeating the call changes nothing.
     *
     * @param stream the stream that it reads
     * @param trigger the name of the trigger
     * @param options what it calls, and how
     */
    public void create(String stream, String trigger, TriggerOptions options) {
        CreateTriggerRequest request = options.request(stream, trigger);
        Trigger made = calls.call(TriggerServiceGrpc.getCreateTriggerMethod(), request).getTrigger();
        TriggerSettings wanted = request.getSettings();
        TriggerSettings kept = made.getSettings();
        String what = "trigger `" + trigger + "`";
        Errors.checkKept(what, "header", request.getHeadersCount() == 0 || made.getHeaderNamesCount() > 0);
        Errors.checkKept(what, "batchBytes", !wanted.hasBatchBytes() || kept.hasBatchBytes());
        Errors.checkKept(what, "sqlFilter", wanted.getSqlFilter().isEmpty() || !kept.getSqlFilter().isEmpty());
    }

    /**
     * Describes a trigger.
     *
     * @param trigger the name of the trigger
     * @return what it waits for, and how far it is behind in each shard
     */
    public TriggerDescription describe(String trigger) {
        DescribeTriggerRequest request = DescribeTriggerRequest.newBuilder().setName(trigger).build();
        return TriggerDescription.from(
                ofTrigger(() -> calls.call(TriggerServiceGrpc.getDescribeTriggerMethod(), request)));
    }

    /**
     * Lets a trigger pass over all records that have arrived. The stream keeps them.
     *
     * @param trigger the name of the trigger
     */
    public void purge(String trigger) {
        SeekTriggerRequest request =
                SeekTriggerRequest.newBuilder().setName(trigger).setStart(Start.LATEST.message()).build();
        // A second attempt would pass over the records since the first.
        ofTrigger(() -> calls.callOnce(TriggerServiceGrpc.getSeekTriggerMethod(), request));
    }

    /**
     * Deletes a trigger, its positions and its secrets. Its dead letters stay.
     *
     * @param trigger the name of the trigger
     */
    public void delete(String trigger) {
        DeleteTriggerRequest request = DeleteTriggerRequest.newBuilder().setName(trigger).build();
        ofTrigger(() -> calls.call(TriggerServiceGrpc.getDeleteTriggerMethod(), request, Triggers::deletedBefore));
    }

    private static Optional<DeleteTriggerResponse> deletedBefore(ThalwegException error) {
        return error instanceof QueueNotFoundException
                ? Optional.of(DeleteTriggerResponse.getDefaultInstance())
                : Optional.empty();
    }

    /** The cluster has one reason for a missing queue and a missing trigger. */
    private static <A> A ofTrigger(Supplier<A> call) {
        try {
            return call.get();
        } catch (QueueNotFoundException missing) {
            throw new TriggerNotFoundException(
                    new ThalwegException.Details(missing.getMessage(), missing.reason(), false, missing.requestId()));
        }
    }
}
