import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Kafka's own client, with the commands of programs.py. A property {@code kafka.NAME} is a further setting. The command
 * {@code measure} is {@code read} with a last line that contains the number of bytes received.
 */
final class Client {
    private static final String PREFIX = "kafka.";

    public static void main(String[] arguments) throws ExecutionException, InterruptedException {
        var settings = new HashMap<String, Object>(Map.of("bootstrap.servers", arguments[1]));
        for (String name : System.getProperties().stringPropertyNames()) {
            if (name.startsWith(PREFIX)) {
                settings.put(name.substring(PREFIX.length()), System.getProperty(name));
            }
        }
        if (arguments[0].equals("write")) {
            write(settings, arguments[2]);
        } else {
            settings.putAll(Map.of("group.id", arguments[3], "auto.offset.reset", "earliest"));
            read(settings, arguments[2], Integer.parseInt(arguments[4]), arguments[0].equals("measure"));
        }
    }

    private static void write(Map<String, Object> settings, String topic)
            throws ExecutionException, InterruptedException {
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            if (settings.containsKey("transactional.id")) {
                producer.initTransactions();
            }
            var lines = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8)).lines();
            var records = lines.map(line -> line.split("\t")).map(it -> new ProducerRecord<>(topic, it[0], it[1]));
            for (var sent : records.map(producer::send).toList()) {
                sent.get();
            }
        }
    }

    private static void read(Map<String, Object> settings, String topic, int count, boolean measures) {
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(topic));
            while (count > 0) {
                for (var record : consumer.poll(Duration.ofSeconds(1))) {
                    System.out.printf(
                            "%d\t%d\t%s\t%s%n", record.partition(), record.offset(), record.key(), record.value());
                    count--;
                }
            }
            if (measures) {
                consumer.metrics().forEach((name, metric) -> {
                    if (name.group().equals("consumer-metrics") && name.name().equals("incoming-byte-total")) {
                        System.out.println(metric.metricValue());
                    }
                });
            }
        }
    }
}
