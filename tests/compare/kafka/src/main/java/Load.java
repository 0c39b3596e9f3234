import java.io.BufferedReader;
import java.io.ByteArrayOutputStream;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.nio.ByteBuffer;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Optional;
import java.util.Properties;
import java.util.SplittableRandom;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.atomic.AtomicReference;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.IntStream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.Callback;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * A load for Kafka. It takes the commands that README.md lists, one a line, and answers each with a line of JSON:
 * {@code Load SHARDS RECORD_BYTES HOST:PORT,...}
 */
final class Load {
    private static final int POOL_BYTES = 8 << 20;
    private static final int KEY_BYTES = 16;
    private static final int BATCH_BYTES = 256 << 10;
    private static final int LINGER_MILLIS = 5;
    private static final double MILLIS = 1e6;

    private final int shards;
    private final int recordBytes;
    private final String servers;
    private final byte[] pool;
    private final SplittableRandom random = new SplittableRandom();

    private Load(int shards, int recordBytes, String servers) {
        this.shards = shards;
        this.recordBytes = recordBytes;
        this.servers = servers;
        // Half of a payload is random: it alternates with constant bytes in runs of 32.
        pool = new byte[POOL_BYTES + recordBytes];
        for (int i = 0; i < pool.length; i++) {
            pool[i] = (byte) (i / 32 % 2 == 0 ? random.nextInt() : '.');
        }
    }

    public static void main(String[] arguments) throws Exception {
        var load = new Load(Integer.parseInt(arguments[0]), Integer.parseInt(arguments[1]), arguments[2]);
        // Kafka's tools format their numbers for the locale.
        Locale.setDefault(Locale.US);
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            String answer;
            try {
                answer = load.run(line.split(" "));
            } catch (ExecutionException | RuntimeException error) {
                answer = jsonField("error", error.toString());
            }
            System.out.println(answer);
        }
    }

    private static String jsonField(String name, String text) {
        return "{\"" + name + "\": \"" + text.replaceAll("[\"\\\\\\p{Cntrl}&&[^\\n]]", " ").replace("\n", "\\n") + "\"}";
    }

    /** Runs one of Kafka's tools in this JVM, which has compiled the clients already. Returns what the tool prints. */
    private static String runTool(String name, String[] arguments) throws ReflectiveOperationException {
        var answers = System.out;
        var output = new ByteArrayOutputStream();
        System.setOut(new PrintStream(output));
        try {
            Class.forName("org.apache.kafka.tools." + name).getMethod("main", String[].class).invoke(null, (Object) arguments);
        } finally {
            System.setOut(answers);
        }
        return jsonField("output", output.toString());
    }

    private String run(String[] words) throws Exception {
        String topic = words[1];
        switch (words[0]) {
            case "create" -> {
                // With flush.messages=1, a replica syncs each batch before it counts as stored.
                var flush = words[2].equals("fsync") ? "1" : "" + Long.MAX_VALUE;
                Map<String, String> settings = words[2].equals("shipped")
                        ? Map.of()
                        : Map.of("min.insync.replicas", "2", "flush.messages", flush);
                int partitions = words.length > 3 ? Integer.parseInt(words[3]) : shards;
                try (var admin = Admin.create(Map.of("bootstrap.servers", servers))) {
                    admin.createTopics(List.of(new NewTopic(topic, partitions, (short) 3).configs(settings)))
                            .all()
                            .get();
                }
                awaitLeaders(topic, partitions);
                return "{}";
            }
            case "delete" -> {
                try (var admin = Admin.create(Map.of("bootstrap.servers", servers))) {
                    admin.deleteTopics(List.of(topic)).all().get();
                }
                return "{}";
            }
            case "write" -> {
                int rate = Integer.parseInt(words[4]);
                var pace = new Pace(seconds(words[2]), seconds(words[3]), rate, Integer.parseInt(words[5]));
                return pace.rate == 0 ? writeAtOnce(topic, pace) : writeAndRead(topic, pace);
            }
            case "fill" -> {
                return fill(topic, Long.parseLong(words[2]));
            }
            case "keyed" -> {
                var values = Files.readAllLines(Path.of(words[4]));
                return writeKeyed(topic, Integer.parseInt(words[2]), Integer.parseInt(words[3]), values);
            }
            case "read" -> {
                return read(topic, Long.parseLong(words[2]));
            }
            case "tool" -> {
                return runTool(words[1], Arrays.copyOfRange(words, 2, words.length));
            }
            default -> throw new IllegalArgumentException("no command: " + words[0]);
        }
    }

    /**
     * Waits until the leader of each partition answers. A broker that refuses a producer's first batch and takes its second
     * one refuses the first for good, as out of order.
     */
    private void awaitLeaders(String topic, int count) {
        var partitions = IntStream.range(0, count).mapToObj(shard -> new TopicPartition(topic, shard)).toList();
        Map<String, Object> settings = Map.of("bootstrap.servers", servers);
        try (var consumer = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            consumer.endOffsets(partitions);
        }
    }

    /** Nanoseconds of warm-up and measurement; records a second, and how many are due at the same time. */
    private record Pace(long warmUp, long measured, int rate, int burst) {
        boolean isMeasured(long nanos) {
            return nanos >= warmUp && nanos < warmUp + measured;
        }
    }

    private static long seconds(String seconds) {
        return (long) (1e9 * Double.parseDouble(seconds));
    }

    private KafkaProducer<byte[], byte[]> producer(int batchBytes, int lingerMillis) {
        var settings = new Properties();
        settings.put("bootstrap.servers", servers);
        settings.put("acks", "all");
        settings.put("batch.size", batchBytes);
        settings.put("linger.ms", lingerMillis);
        settings.put("buffer.memory", 32 << 20);
        // A request may have a full batch for each partition that the broker leads.
        settings.put("max.request.size", 32 << 20);
        return new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer());
    }

    private byte[] payload() {
        var data = new byte[recordBytes];
        System.arraycopy(pool, random.nextInt(POOL_BYTES), data, 0, recordBytes);
        return data;
    }

    private byte[] key() {
        return String.format("%016x", random.nextLong()).getBytes();
    }

    /** Writes so many records with random keys, as fast as the servers take them. */
    private String fill(String topic, long records) {
        var keys = IntStream.range(0, 1 << 16).mapToObj(i -> key()).toArray(byte[][]::new);
        var failure = new AtomicReference<Exception>();
        Callback done = (metadata, error) -> failure.compareAndSet(null, error);
        try (var producer = producer(BATCH_BYTES, LINGER_MILLIS)) {
            producer.partitionsFor(topic);
            long start = System.nanoTime();
            for (long sent = 0; sent < records && failure.get() == null; sent++) {
                producer.send(new ProducerRecord<>(topic, keys[random.nextInt(keys.length)], payload()), done);
            }
            producer.flush();
            if (failure.get() != null) {
                throw new IllegalStateException(failure.get());
            }
            return secondsSince(start);
        }
    }

    /** Writes the values in turn at a fixed rate, with lz4 and default batching. A record's key is its number. */
    private String writeKeyed(String topic, int records, int rate, List<String> values) {
        Map<String, Object> settings = Map.of("bootstrap.servers", servers, "compression.type", "lz4");
        var failure = new AtomicReference<Exception>();
        Callback done = (metadata, error) -> failure.compareAndSet(null, error);
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            producer.partitionsFor(topic);
            long start = System.nanoTime();
            for (int number = 0; number < records; number++) {
                LockSupport.parkNanos(start + (long) (1e9 * number / rate) - System.nanoTime());
                producer.send(new ProducerRecord<>(topic, "" + number, values.get(number % values.size())), done);
            }
        }
        if (failure.get() != null) {
            throw new IllegalStateException(failure.get());
        }
        return "{}";
    }

    /** Reads all partitions from their beginning, with the default settings. Fails unless they have so many records. */
    private String read(String topic, long records) {
        try (var consumer = consumer(topic)) {
            long stored = consumer.endOffsets(consumer.assignment()).values().stream().mapToLong(end -> end).sum();
            if (stored != records) {
                throw new IllegalStateException(stored + " records are stored, and " + records + " were written");
            }
            long start = System.nanoTime();
            for (long arrived = 0; arrived < records; ) {
                arrived += consumer.poll(Duration.ofSeconds(1)).count();
            }
            return secondsSince(start);
        }
    }

    private static String secondsSince(long nanos) {
        return "{\"seconds\": " + (System.nanoTime() - nanos) / 1e9 + "}";
    }

    /** Writes as fast as the servers take it, with random keys. */
    private String writeAtOnce(String topic, Pace pace) {
        var keys = IntStream.range(0, 1 << 16).mapToObj(i -> key()).toArray(byte[][]::new);
        var measured = new AtomicLong();
        var all = new AtomicLong();
        var failure = new AtomicReference<Exception>();
        long start = System.nanoTime();
        Callback done = (metadata, error) -> {
            if (error != null) {
                failure.set(error);
                return;
            }
            all.addAndGet(recordBytes);
            if (pace.isMeasured(System.nanoTime() - start)) {
                measured.addAndGet(recordBytes);
            }
        };
        try (var producer = producer(BATCH_BYTES, LINGER_MILLIS)) {
            while (System.nanoTime() - start < pace.warmUp + pace.measured) {
                producer.send(new ProducerRecord<>(topic, keys[random.nextInt(keys.length)], payload()), done);
            }
        }
        return figures(failure, measured.get(), all.get(), "");
    }

    /**
     * Writes bursts when they are due, each to the next partition, and reads all partitions. A record carries the time
     * at which it was due.
     */
    private String writeAndRead(String topic, Pace pace) throws Exception {
        int records = (int) ((pace.warmUp + pace.measured) / 1e9 * pace.rate) + pace.burst;
        var acknowledged = new Latencies(records);
        var arrived = new Latencies(records);
        var failure = new AtomicReference<Exception>();
        var isOver = new AtomicBoolean();
        long[] start = {0};
        try (var consumer = consumer(topic); var producer = producer(16 << 10, 0)) {
            producer.partitionsFor(topic);
            start[0] = System.nanoTime() + TimeUnit.SECONDS.toNanos(1);
            var reader = new Thread(() -> {
                while (!isOver.get()) {
                    for (var record : consumer.poll(Duration.ofMillis(100))) {
                        arrived.add(start[0], ByteBuffer.wrap(record.value()).getLong(), pace);
                    }
                }
            });
            reader.start();
            long every = (long) (1e9 * pace.burst / pace.rate);
            int partition = 0;
            for (long due = 0; due < pace.warmUp + pace.measured; due += every, partition = (partition + 1) % shards) {
                long at = due;
                for (long left; (left = start[0] + due - System.nanoTime()) > 0; ) {
                    LockSupport.parkNanos(left);
                }
                for (int i = 0; i < pace.burst; i++) {
                    var data = payload();
                    ByteBuffer.wrap(data).putLong(due);
                    producer.send(new ProducerRecord<>(topic, partition, key(), data), (metadata, error) -> {
                        if (error != null) {
                            failure.set(error);
                        } else {
                            acknowledged.add(start[0], at, pace);
                        }
                    });
                }
            }
            producer.flush();
            // The reader may take this long for the last records.
            Thread.sleep(1000);
            isOver.set(true);
            reader.join();
        }
        long measured = (long) acknowledged.count * recordBytes;
        var latencies = ", \"ack_ms\": " + acknowledged.quantiles() + ", \"end_to_end_ms\": " + arrived.quantiles();
        return figures(failure, measured, measured, latencies);
    }

    private KafkaConsumer<byte[], byte[]> consumer(String topic) {
        var settings = new Properties();
        settings.put("bootstrap.servers", servers);
        var consumer = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer());
        var partitions = IntStream.range(0, shards).mapToObj(i -> new TopicPartition(topic, i)).toList();
        consumer.assign(partitions);
        consumer.seekToBeginning(partitions);
        partitions.forEach(consumer::position);
        return consumer;
    }

    private static String figures(AtomicReference<Exception> failure, long measured, long all, String more) {
        Optional.ofNullable(failure.get()).ifPresent(error -> {
            throw new IllegalStateException(error);
        });
        return "{\"bytes\": " + measured + ", \"total_bytes\": " + all + more + "}";
    }

    /** Milliseconds from when a record was due, for the records of the measured time. */
    private static final class Latencies {
        private final double[] millis;
        private int count;

        Latencies(int most) {
            millis = new double[most];
        }

        synchronized void add(long start, long due, Pace pace) {
            if (pace.isMeasured(due) && count < millis.length) {
                millis[count++] = (System.nanoTime() - start - due) / MILLIS;
            }
        }

        /** The median, and what 99 % do not exceed. */
        synchronized String quantiles() {
            var sorted = Arrays.copyOf(millis, count);
            Arrays.sort(sorted);
            return count == 0 ? "null" : "[" + sorted[count / 2] + ", " + sorted[(int) (count * 99L / 100)] + "]";
        }
    }
}
