import com.google.gson.Gson;
import com.google.gson.JsonObject;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Iterator;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import java.util.function.Supplier;
import thalweg.Cluster;
import thalweg.Groups;
import thalweg.Position;
import thalweg.Producer;
import thalweg.ProducerBuilder;
import thalweg.ShardEvent;
import thalweg.Stats;
import thalweg.StreamNotFoundException;
import thalweg.StreamOptions;
import thalweg.StreamReader;
import thalweg.StreamRecord;
import thalweg.Streams;
import thalweg.ThalwegException;
import thalweg.Worker;
import thalweg.WorkerBuilder;

/** Carries out the commands that {@code tests/clients/conformance/README.md} describes. */
final class Agent {
    private static final int THREADS = 8;
    private static final int QUEUE_THREADS = 16;
    private static final int CRASH_CODE = 70;
    private static final int BATCH_RECORDS = 500;

    /** Longer than a busy machine needs for anything. */
    private static final Duration TIMEOUT = Duration.ofMinutes(1);

    private static final Stats NO_STATS = new Stats(Optional.empty(), Optional.empty(), 0, 0, 0, 0, Duration.ZERO);

    private final Gson gson = new Gson();
    private final ExecutorService commands = Executors.newCachedThreadPool();
    private final Map<String, Worker> workers = new ConcurrentHashMap<>();
    private final Map<String, Supplier<Stats>> watched = new ConcurrentHashMap<>();
    private volatile boolean isEnding;

    public static void main(String[] args) throws IOException, InterruptedException {
        new Agent().run();
    }

    private void run() throws IOException, InterruptedException {
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            Command command = gson.fromJson(line, Command.class);
            if (command.action.equals("work")) {
                // Before the next command, which may stop it.
                workers.put(command.id, worker(command));
            }
            commands.execute(() -> carryOut(command));
        }
        isEnding = true;
        workers.values().forEach(Worker::stop);
        commands.shutdown();
        commands.awaitTermination(1, TimeUnit.DAYS);
    }

    /** The fields of all commands. */
    private static final class Command {
        @com.google.gson.annotations.SerializedName("do")
        String action;

        String id;
        String stream;
        String group;
        String member;
        String key;
        String form = "shards";
        int shards;
        int keys;
        int records;
        int bytes;
        long pause_ms;
        long handle_ms;
        long compute_ms;
        long timeout_ms = TIMEOUT.toMillis();
        long close_ms;
        long start_ms = 1;
        int batch_records = BATCH_RECORDS;
        long batch_wait_ms;
        boolean events;
        Boolean strict_flush;
        int[] only;
        final transient List<StreamRecord> collected = new ArrayList<>();
        Queue queue;

        Duration timeout() {
            return Duration.ofMillis(timeout_ms);
        }

        /** Keeps the thread busy. */
        void compute() {
            long began = System.nanoTime();
            while (System.nanoTime() - began < TimeUnit.MILLISECONDS.toNanos(compute_ms)) {
                Thread.onSpinWait();
            }
        }
    }

    /** The failure that a record has asked for. */
    private static final class HandlerException extends RuntimeException {
        private static final long serialVersionUID = 1;

        HandlerException() {
            super("as told");
        }
    }

    private static final class Queue {
        long visibility_ms;
        int max_receives;
        long time_limit_ms;
    }

    private void carryOut(Command command) {
        try {
            switch (command.action) {
                case "create_stream" -> {
                    new Streams(Cluster.fromEnvironment(), TIMEOUT)
                            .create(command.stream, new StreamOptions().shards(command.shards));
                    tell("done", command);
                }
                case "create_group" -> {
                    new Groups(Cluster.fromEnvironment(), command.timeout()).create(command.stream, command.group);
                    tell("done", command);
                }
                case "produce" -> produce(command);
                case "follow" -> follow(command);
                case "flush_elsewhere" -> flushElsewhere(command);
                case "put" -> put(command);
                case "work" -> work(command);
                case "pause", "resume", "stats" -> control(command);
                case "stop" -> workers.get(command.id).stop();
                default -> throw new IllegalArgumentException("unknown command: " + command.action);
            }
        } catch (ThalwegException error) {
            tell(failure("error", command, error));
        } catch (HandlerException asTold) {
            tell("died", command);
        } catch (InterruptedException impossible) {
            throw new IllegalStateException("nothing interrupts commands", impossible);
        }
    }

    private void control(Command command) {
        switch (command.action) {
            case "pause" -> workers.get(command.id).pause(command.only);
            case "resume" -> workers.get(command.id).resume(command.only);
            default -> {}
        }
        Stats stats = watched.getOrDefault(command.id, () -> NO_STATS).get();
        JsonObject event = event("stats", command);
        event.addProperty("node", stats.node().orElse(""));
        event.addProperty("problem", stats.problem().orElse(""));
        event.addProperty("retries", stats.retries());
        event.addProperty("records", stats.records());
        event.addProperty("failures", stats.failures());
        event.addProperty("buffered_bytes", stats.bufferedBytes());
        event.addProperty("lag_ms", stats.lag().toMillis());
        tell(event);
    }

    private void onShard(Command command, ShardEvent change) {
        JsonObject event = event("shard", command);
        event.addProperty("kind", change.kind().name().toLowerCase(Locale.ROOT));
        event.addProperty("shard", change.shard());
        tell(event);
        command.collected.stream().filter(record -> record.shard() == change.shard()).forEach(StreamRecord::ack);
    }

    private void follow(Command command) {
        Instant start = Instant.ofEpochMilli(command.start_ms);
        var builder = StreamReader.builder(command.stream).start(start).follow(true).timeout(command.timeout());
        try (var reader = builder.build()) {
            watched.put(command.id, reader::stats);
            Iterator<StreamRecord> records = reader.iterator();
            for (int i = 0; i < command.records; i++) {
                JsonObject event = event("read", command);
                event.addProperty("data", records.next().text().stripTrailing());
                tell(event);
                command.compute();
            }
        }
        tell("done", command);
    }

    private void produce(Command command) throws InterruptedException {
        Producer producer = producer(command);
        watched.put(command.id, producer::stats);
        try {
            for (int i = 0; i < command.records && !isEnding; i++) {
                int n = i;
                String text = command.id + " " + n;
                String data = text + " ".repeat(Math.max(0, command.bytes - text.length()));
                producer.send(command.id + "-" + n % command.keys, data)
                        .whenComplete(
                                (position, failure) -> {
                                    JsonObject event =
                                            failure == null
                                                    ? written(command, position)
                                                    : failure("failed", command, failure);
                                    event.addProperty("n", n);
                                    tell(event);
                                });
                Thread.sleep(command.pause_ms);
            }
        } finally {
            if (command.close_ms > 0) {
                producer.close(Duration.ofMillis(command.close_ms));
            }
            producer.close();
        }
        tell("done", command);
    }

    /** Sends a record to a missing stream, lets another thread flush, and closes the producer. */
    private void flushElsewhere(Command command) {
        ProducerBuilder builder = Producer.builder(command.stream).timeout(TIMEOUT);
        Optional.ofNullable(command.strict_flush).ifPresent(builder::strictFlush);
        Producer producer = builder.build();
        producer.send("key", "data");
        CompletableFuture.runAsync(() -> tellIfRaised(command, "flush", producer::flush), commands).join();
        tellIfRaised(command, "close", producer::close);
        tell("done", command);
    }

    private interface Call {
        void run() throws InterruptedException;
    }

    private void tellIfRaised(Command command, String name, Call call) {
        try {
            call.run();
        } catch (StreamNotFoundException raised) {
            JsonObject event = event("raised", command);
            event.addProperty("call", name);
            tell(event);
        } catch (InterruptedException impossible) {
            throw new IllegalStateException("nothing interrupts commands", impossible);
        }
    }

    private void put(Command command) {
        try (Producer producer = producer(command)) {
            Position position = producer.send(command.key, " ".repeat(command.bytes)).join();
            JsonObject event = written(command, position);
            event.addProperty("n", 0);
            tell(event);
        } catch (CompletionException error) {
            tell(failure("error", command, error.getCause()));
        }
    }

    private static JsonObject written(Command command, Position position) {
        JsonObject event = event("written", command);
        event.addProperty("shard", position.shard());
        event.addProperty("sequence_number", position.sequenceNumber());
        return event;
    }

    private static Producer producer(Command command) {
        return Producer.builder(command.stream).timeout(command.timeout()).build();
    }

    private Worker worker(Command command) {
        if (command.queue != null) {
            WorkerBuilder builder = Worker.builder(command.stream, command.stream);
            if (command.queue.time_limit_ms > 0) {
                builder.timeLimit(Duration.ofMillis(command.queue.time_limit_ms));
            }
            return builder.queue(true)
                    .visibility(Duration.ofMillis(command.queue.visibility_ms))
                    .maxReceives(command.queue.max_receives)
                    .threads(QUEUE_THREADS)
                    .connectTimeout(command.timeout())
                    .build();
        }
        WorkerBuilder builder = Worker.builder(command.stream, command.group);
        if (command.events) {
            builder.onShard(event -> onShard(command, event));
        }
        return builder.autoAck(!command.form.equals("collect"))
                .member(command.member)
                .threads(THREADS)
                .concurrentKeys(command.form.startsWith("key"))
                .connectTimeout(command.timeout())
                .build();
    }

    private void work(Command command) throws InterruptedException {
        try (Worker worker = workers.get(command.id)) {
            watched.put(command.id, worker::stats);
            Duration wait = Duration.ofMillis(command.batch_wait_ms);
            switch (command.form) {
                case "shards", "keys" -> worker.run(record -> handle(command, List.of(record)));
                case "loop" -> {
                    for (StreamRecord record : worker) {
                        handle(command, List.of(record));
                    }
                }
                case "collect" -> {
                    for (StreamRecord record : worker) {
                        handle(command, List.of(record));
                        command.collected.add(record);
                    }
                }
                case "batches", "key_batches" ->
                        worker.runBatches(command.batch_records, wait, records -> handle(command, records));
                default -> throw new IllegalArgumentException("unknown form: " + command.form);
            }
        }
        tell("done", command);
    }

    private void handle(Command command, List<StreamRecord> records) throws InterruptedException {
        if (command.events) {
            JsonObject event = event("batch", command);
            event.addProperty("shard", records.get(0).shard());
            event.addProperty("records", records.size());
            tell(event);
        }
        records.forEach(record -> tellHandled(command, record));
        misbehave(records.get(0).text());
        command.compute();
        Thread.sleep(command.handle_ms);
        StreamRecord first = records.get(0);
        if (first.text().startsWith("fail")) {
            throw new HandlerException();
        }
        if (first.text().startsWith("hopeless")) {
            first.giveUp("as told");
        }
    }

    /** Does what the beginning of the data asks for. */
    private static void misbehave(String data) throws InterruptedException {
        switch (data.split(" ", 2)[0]) {
            case "print" -> System.out.println("# as told");
            case "crash" -> Runtime.getRuntime().halt(CRASH_CODE);
            case "hang" -> Thread.sleep(Long.MAX_VALUE);
            case "cancel" -> throw new AssertionError("as told");
            default -> {}
        }
    }

    private void tellHandled(Command command, StreamRecord record) {
        JsonObject event = event("handled", command);
        event.addProperty("shard", record.shard());
        event.addProperty("sequence_number", record.sequenceNumber());
        event.addProperty("token", record.token());
        event.addProperty("receive_count", record.receiveCount());
        event.addProperty("key", record.partitionKey());
        event.addProperty("data", record.text().stripTrailing());
        tell(event);
    }

    private static JsonObject failure(String name, Command command, Throwable thrown) {
        ThalwegException failure = (ThalwegException) thrown;
        JsonObject event = event(name, command);
        event.addProperty("reason", failure.reason());
        event.addProperty("perhaps_applied", failure.perhapsApplied());
        event.addProperty("message", failure.getMessage());
        return event;
    }

    private static JsonObject event(String name, Command command) {
        JsonObject event = new JsonObject();
        event.addProperty("event", name);
        event.addProperty("id", command.id);
        return event;
    }

    private void tell(String name, Command command) {
        tell(event(name, command));
    }

    private synchronized void tell(JsonObject event) {
        System.out.println(gson.toJson(event));
    }
}
