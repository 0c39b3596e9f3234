package thalweg;

import java.time.Duration;
import thalweg.proto.v1.CreateQueueRequest;

/** Settings of a new queue. */
public final class QueueOptions {
    private final CreateQueueRequest.Builder request = CreateQueueRequest.newBuilder();

    /** The defaults. */
    public QueueOptions() {}

    /**
     * Where it starts to read.
     *
     * @param start by default at the oldest records
     * @return these options
     */
    public QueueOptions start(Start start) {
        request.setStart(start.message());
        return this;
    }

    /**
     * When the records of a worker that has died come again.
     *
     * @param visibility by default 30 s
     * @return these options
     */
    public QueueOptions visibility(Duration visibility) {
        request.getSettingsBuilder().setVisibilityMs(Unsigned.millis("visibility", visibility));
        return this;
    }

    /**
     * After how many receives a record becomes a dead letter.
     *
     * @param maxReceives 0 for never; by default 6
     * @return these options
     */
    public QueueOptions maxReceives(int maxReceives) {
        request.getSettingsBuilder().setMaxReceives(Unsigned.count("maxReceives", maxReceives));
        return this;
    }

    /**
     * The time from the arrival of a record until a worker may get it.
     *
     * @param delay at most 12 hours; by default none
     * @return these options
     */
    public QueueOptions delay(Duration delay) {
        request.getTimingBuilder().setDelayMs(Unsigned.millis("delay", delay));
        return this;
    }

    /**
     * When workers fail a job.
     *
     * @param timeLimit at most 12 hours; by default none
     * @return these options
     */
    public QueueOptions timeLimit(Duration timeLimit) {
        request.getTimingBuilder().setTimeLimitMs(Unsigned.millis("timeLimit", timeLimit));
        return this;
    }

    CreateQueueRequest request(String stream, String queue) {
        return request.clone().setStreamName(stream).setQueue(queue).build();
    }
}
