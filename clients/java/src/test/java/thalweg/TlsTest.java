package thalweg;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.cert.CertificateExpiredException;
import java.util.Iterator;
import java.util.Map;
import java.util.concurrent.CompletionException;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.api.io.TempDir;

/** Certificates and settings that do not fit. */
@Timeout(180)
class TlsTest {
    private final DevCluster cluster = DevCluster.guarded();

    private Cluster client(String endpoint, Path authority) {
        return new Cluster.Builder(Map.of())
                .endpoints(endpoint)
                .credentials(cluster.credentials.orElseThrow())
                .tlsAuthority(authority)
                .build();
    }

    private Path authority() {
        return cluster.directory.resolve("data/tls/authority.pem");
    }

    /** An authority that has signed no certificate of the cluster. */
    private Path otherAuthority(Path folder) throws IOException, InterruptedException {
        cluster.command("certs", "create", "--dir", folder.toString(), "--client", "app");
        return folder.resolve("authority.pem");
    }

    private static void check(String remedy, Executable call) {
        ThalwegException failure = assertThrows(UnavailableException.class, call);
        assertTrue(failure.getMessage().contains(remedy), failure.getMessage());
        // What has failed at the end of its time tells how long that was.
        assertFalse(failure.getMessage().contains(" within "), failure.getMessage());
    }

    private void checkAll(String remedy, Cluster client) {
        check(remedy, () -> new Streams(client, Eventually.LIMIT).list());
        check(remedy, () -> cluster.worker("orders", "readers").cluster(client).build().run(record -> {}));
        try (Producer producer = Producer.builder("orders").cluster(client).timeout(Eventually.LIMIT).build()) {
            check(
                    remedy,
                    () -> {
                        Throwable failure = assertThrows(CompletionException.class, producer.send("k", "a")::join);
                        throw assertInstanceOf(ThalwegException.class, failure.getCause());
                    });
        }
    }

    @Test
    void newCallsFailAtOnceWithTheRemedy(@TempDir Path folder) throws Exception {
        checkAll("`tlsAuthority`", client(cluster.endpoint, otherAuthority(folder)));
        checkAll("begin the endpoint with http://", client("https://" + DevCluster.open().endpoint, authority()));
        try (Relay relay = new Relay("127.0.0.2", cluster.endpoint)) {
            checkAll("connect to a name that the certificate lists", client(relay.address(), authority()));
        }
        assertTrue(Tls.fault(new CertificateExpiredException(), "node").orElseThrow().contains("renew it"));
    }

    @Test
    void aRunningWorkerAndProducerGoOnWhenTheCertificateFitsAgain(@TempDir Path folder) throws Exception {
        String stream = cluster.stream(1);
        Path authority = Files.copy(authority(), folder.resolve("used.pem"));
        try (Relay relay = new Relay(cluster.endpoint);
                Producer producer = Producer.builder(stream).cluster(client(relay.address(), authority)).build();
                Worker worker = cluster.worker(stream, "readers").cluster(client(relay.address(), authority)).build()) {
            producer.send("key", "a").join();
            Iterator<StreamRecord> records = worker.iterator();
            assertEquals("a", records.next().text());
            Files.write(authority, Files.readAllBytes(otherAuthority(folder)));
            relay.cut();
            producer.send("key", "b");
            Eventually.check(() -> relay.connections() >= 6);
            Files.write(authority, Files.readAllBytes(authority()));
            // `a` may come again: its acknowledgement was perhaps lost.
            assertTrue(records.next().text().equals("b") || records.next().text().equals("b"));
        }
    }
}
