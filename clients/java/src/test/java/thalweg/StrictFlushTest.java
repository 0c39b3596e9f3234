package thalweg;

import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.Socket;
import java.time.Duration;
import java.util.Map;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;

/** A producer without strict flushes. A conformance scenario covers the flush of another thread. */
class StrictFlushTest {
    /** Refuses all connections. */
    private final Socket unused = new Socket();

    private Producer producer;

    @BeforeEach
    void makeProducer() throws IOException {
        unused.bind(new InetSocketAddress(InetAddress.getByName("127.0.0.1"), 0));
        Cluster cluster = new Cluster.Builder(Map.of()).endpoints("127.0.0.1:" + unused.getLocalPort()).build();
        ProducerBuilder builder = Producer.builder("orders").cluster(cluster).timeout(Duration.ofSeconds(1));
        producer = builder.strictFlush(false).build();
    }

    @AfterEach
    void releasePort() throws IOException {
        unused.close();
    }

    @Test
    void closeStillThrowsAnUnreportedFailure() {
        producer.send("key", "a");
        assertThrows(UnavailableException.class, producer::close);
    }

    @Test
    void pollingCountsAsReadingTheResult() {
        assertNull(producer.send("key", "a").getNow(null));
        producer.close();
    }
}
