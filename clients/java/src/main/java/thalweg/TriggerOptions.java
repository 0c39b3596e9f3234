package thalweg;

import java.time.Duration;
import thalweg.proto.v1.CreateTriggerRequest;

/** Settings of a new trigger. */
public final class TriggerOptions {
    private final CreateTriggerRequest.Builder request = CreateTriggerRequest.newBuilder();

    private TriggerOptions() {}

    /**
     * A trigger that calls a webhook.
     *
     * @param url its address
     * @param secret signs the calls: {@code whsec_} and 24 to 64 random bytes in Base64
     * @return options with the defaults
     */
    public static TriggerOptions webhook(String url, String secret) {
        TriggerOptions options = new TriggerOptions();
        options.request.setSecret(secret).getSettingsBuilder().setUrl(url);
        return options;
    }

    /**
     * A trigger that calls a function.
     *
     * @param function its name or address
     * @return options with the defaults
     */
    public static TriggerOptions function(String function) {
        TriggerOptions options = new TriggerOptions();
        options.request.getSettingsBuilder().setFunction(function);
        return options;
    }

    /**
     * Adds a header to each call of a webhook.
     *
     * @param name such as {@code Authorization}
     * @param value kept as a secret
     * @return these options
     */
    public TriggerOptions header(String name, String value) {
        request.putHeaders(name, value);
        return this;
    }

    /**
     * Where it starts to read.
     *
     * @param start by default at the oldest records
     * @return these options
     */
    public TriggerOptions start(Start start) {
        request.setStart(start.message());
        return this;
    }

    /**
     * Whether it makes no call until it is resumed.
     *
     * @param paused by default false
     * @return these options
     */
    public TriggerOptions paused(boolean paused) {
        request.setPaused(paused);
        return this;
    }

    /**
     * Most records of a call.
     *
     * @param batchSize by default 100
     * @return these options
     */
    public TriggerOptions batchSize(int batchSize) {
        request.getSettingsBuilder().setBatchSize(Unsigned.count("batchSize", batchSize));
        return this;
    }

    /**
     * Most bytes of a call.
     *
     * @param batchBytes at most 6,000,000; by default 4 MiB for a webhook
     * @return these options
     */
    public TriggerOptions batchBytes(int batchBytes) {
        request.getSettingsBuilder().setBatchBytes(Unsigned.count("batchBytes", batchBytes));
        return this;
    }

    /**
     * How long a record waits for a full batch.
     *
     * @param window by default not at all
     * @return these options
     */
    public TriggerOptions window(Duration window) {
        request.getSettingsBuilder().setWindowMs(Unsigned.millis("window", window));
        return this;
    }

    /**
     * Adds a pattern. A record must match one of them.
     *
     * @param filter in Lambda's form
     * @return these options
     */
    public TriggerOptions filter(String filter) {
        request.getSettingsBuilder().addFilters(filter);
        return this;
    }

    /**
     * A condition that a record must meet.
     *
     * @param sqlFilter such as {@code status = 'failed'}
     * @return these options
     */
    public TriggerOptions sqlFilter(String sqlFilter) {
        request.getSettingsBuilder().setSqlFilter(sqlFilter);
        return this;
    }

    /**
     * Most calls at a time for a shard.
     *
     * @param lanes by default 1
     * @return these options
     */
    public TriggerOptions lanes(int lanes) {
        request.getSettingsBuilder().setLanes(Unsigned.count("lanes", lanes));
        return this;
    }

    /**
     * Most calls at a time from a node.
     *
     * @param concurrency by default 32, and 1 for the address of a function
     * @return these options
     */
    public TriggerOptions concurrency(int concurrency) {
        request.getSettingsBuilder().setConcurrency(Unsigned.count("concurrency", concurrency));
        return this;
    }

    /**
     * How long a call may take.
     *
     * @param callTimeout by default 30 s, and 310 s for the address of a function
     * @return these options
     */
    public TriggerOptions callTimeout(Duration callTimeout) {
        request.getSettingsBuilder().setTimeoutMs(Unsigned.millis("callTimeout", callTimeout));
        return this;
    }

    /**
     * The stream for records that are given up.
     *
     * @param deadLetters without one, no record is given up
     * @return these options
     */
    public TriggerOptions deadLetters(String deadLetters) {
        request.getSettingsBuilder().setDeadLetters(deadLetters);
        return this;
    }

    /**
     * After how many retries a record is given up.
     *
     * @param retries by default 5
     * @return these options
     */
    public TriggerOptions retries(int retries) {
        request.getSettingsBuilder().setRetries(Unsigned.count("retries", retries));
        return this;
    }

    /**
     * At which age a record is given up.
     *
     * @param maxAge by default at none
     * @return these options
     */
    public TriggerOptions maxAge(Duration maxAge) {
        request.getSettingsBuilder().setMaxAgeMs(Unsigned.millis("maxAge", maxAge));
        return this;
    }

    /**
     * Whether a failing batch is halved until the failing record is alone. Nodes from 0.2.0 on always do that.
     *
     * @param halve by default false
     * @return these options
     */
    public TriggerOptions halve(boolean halve) {
        request.getSettingsBuilder().setHalve(halve);
        return this;
    }

    CreateTriggerRequest request(String stream, String trigger) {
        return request.clone().setStreamName(stream).setName(trigger).build();
    }
}
