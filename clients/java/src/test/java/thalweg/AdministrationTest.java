package thalweg;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.time.temporal.ChronoUnit;
import java.util.Iterator;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletionException;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;

/** Streams and groups of a running cluster, and its errors. */
@Timeout(120)
class AdministrationTest {
    /** For calls that fail at its end: enough to connect, or to be refused. */
    private static final Duration PATIENCE = Duration.ofSeconds(5);

    private final DevCluster cluster = DevCluster.open();

    @Test
    void aQueueAndItsDeadLettersAreAdministered() {
        String name = cluster.stream(1);
        cluster.put(name, List.of("k:a", "k:b"));
        Queues queues = new Queues(cluster.client(), Eventually.LIMIT);
        queues.create(name, name, new QueueOptions().delay(Duration.ofMillis(1)).timeLimit(Duration.ofMinutes(1)));
        assertEquals(Duration.ofMinutes(1), queues.describe(name).timeLimit());
        try (Worker worker = cluster.worker(name, name).queue(true).build()) {
            Iterator<StreamRecord> records = worker.iterator();
            records.next().giveUp("no address");
            records.next().giveUp("no address");
        }
        List<DeadLetter> letters = queues.deadLetters(name);
        assertEquals("no address", letters.get(0).reason());
        queues.restoreDeadLetter(name, letters.get(0).sequenceNumber());
        queues.dropDeadLetter(name, letters.get(1).sequenceNumber());
        QueueDescription described = queues.describe(name);
        assertEquals(List.of(1L, 0L), List.of(described.visible(), described.deadLetters()));
        queues.purge(name);
        Eventually.check(() -> queues.describe(name).visible() == 0);
        queues.delete(name);
        assertThrows(QueueNotFoundException.class, () -> queues.describe(name));
    }

    @Test
    void aTriggerIsAdministered() {
        String name = cluster.stream(1);
        cluster.put(name, List.of("k:a"));
        Triggers triggers = new Triggers(cluster.client(), Eventually.LIMIT);
        TriggerOptions webhook = TriggerOptions.webhook("http://127.0.0.1:1/", "whsec_" + "A".repeat(32));
        triggers.create(name, name, webhook.header("X-Key", "k").batchBytes(2048).paused(true));
        assertEquals(List.of("x-key"), triggers.describe(name).headerNames());
        Eventually.check(() -> triggers.describe(name).shards().get(0).recordsBehind() == 1);
        triggers.purge(name);
        Eventually.check(() -> triggers.describe(name).shards().get(0).recordsBehind() == 0);
        triggers.delete(name);
        assertThrows(TriggerNotFoundException.class, () -> triggers.describe(name));
    }

    @Test
    void streamsAreCreatedDescribedScaledListedAndDeleted() {
        Streams streams = cluster.streams();
        StreamOptions options = new StreamOptions().shards(2).retention(Duration.ofDays(2)).recordBytesMax(2 << 20);
        StreamDescription made = streams.create("events", options);
        assertEquals(2, made.openShards());
        assertEquals(Duration.ofDays(2), made.retention());
        assertEquals(2 << 20, made.recordBytesMax());
        assertThrows(AlreadyExistsException.class, () -> streams.create("events"));
        streams.setShards("events", 3);
        Eventually.check(() -> streams.describe("events").openShards() == 3);
        assertTrue(streams.list().stream().anyMatch(stream -> stream.name().equals("events")));
        Eventually.check(() -> streams.describe("events").state() == StreamDescription.State.ACTIVE);
        streams.delete("events");
        String message = assertThrows(StreamNotFoundException.class, () -> streams.describe("events")).getMessage();
        assertTrue(message.contains("stream `events` does not exist"), message);
    }

    @Test
    void groupsAreCreatedListedMovedAndDeleted() {
        Groups groups = cluster.groups();
        String stream = cluster.stream(1);
        Instant hourAgo = Instant.now().minus(1, ChronoUnit.HOURS).truncatedTo(ChronoUnit.MILLIS);
        Group made = groups.create(stream, "archive", Start.at(hourAgo));
        assertEquals(hourAgo, made.startedAt().orElseThrow());
        assertEquals(List.of("archive", "readers"), groups.list(stream).stream().map(Group::name).toList());
        assertThrows(AlreadyExistsException.class, () -> groups.create(stream, "archive", Start.LATEST));
        assertTrue(groups.seek(stream, "archive", Start.TRIM_HORIZON).generation() > made.generation());
        assertEquals(1, groups.describe(stream, "archive").shards().size());
        groups.delete(stream, "archive");
        assertThrows(GroupNotFoundException.class, () -> groups.describe(stream, "archive"));
    }

    @Test
    void aWorkerReportsAStreamOrGroupThatDoesNotExist() {
        String stream = cluster.stream(1);
        Worker noGroup = cluster.worker(stream, "other").build();
        String message = assertThrows(GroupNotFoundException.class, () -> noGroup.iterator().next()).getMessage();
        assertTrue(message.contains("create it first"), message);
        Worker noStream = cluster.worker("nothing", "readers").threads(2).build();
        assertThrows(StreamNotFoundException.class, () -> noStream.run(record -> {}));
    }

    @Test
    void aClusterThatDoesNotAnswerIsReportedWithItsAddress() throws IOException {
        InetAddress local = InetAddress.getLoopbackAddress();
        try (ServerSocket silent = new ServerSocket(0, 1, local);
                Socket refusing = new Socket()) {
            // No other program can listen there meanwhile.
            refusing.bind(new InetSocketAddress(local, 0));
            for (int port : new int[] {silent.getLocalPort(), refusing.getLocalPort()}) {
                String address = "127.0.0.1:" + port;
                Cluster client = new Cluster.Builder(Map.of()).endpoints(address).build();
                check(address, assertThrows(UnavailableException.class, () -> list(client)));
                WorkerBuilder worker = Worker.builder("orders", "g").cluster(client).connectTimeout(PATIENCE);
                check(address, assertThrows(UnavailableException.class, () -> worker.build().run(record -> {})));
            }
        }
    }

    @Test
    void aWrongHostNameOrSchemeIsNamed() {
        Cluster unknown = new Cluster.Builder(Map.of()).endpoints("no-such-host.invalid:4567").build();
        String message = assertThrows(UnavailableException.class, () -> list(unknown)).getMessage();
        assertTrue(message.contains("no-such-host.invalid:4567: the host name has no address"), message);
        String https = "https://" + cluster.endpoint;
        Cluster clear = new Cluster.Builder(Map.of()).endpoints(https).build();
        message = assertThrows(UnavailableException.class, () -> list(clear, Duration.ofSeconds(10))).getMessage();
        assertTrue(message.contains("the node does not use TLS: begin the endpoint with http://"), message);
    }

    private static void list(Cluster client) {
        list(client, PATIENCE);
    }

    private static void list(Cluster client, Duration timeout) {
        new Groups(client, timeout).list("orders");
    }

    private static void check(String address, ThalwegException error) {
        assertTrue(error.getMessage().matches(".*" + address + ".*THALWEG_ENDPOINT.*"), error.getMessage());
    }

    @Test
    void accessKeysAndTlsComeFromTheEnvironment() {
        DevCluster guarded = DevCluster.guarded();
        String stream = guarded.stream(1);
        String https = "https://" + guarded.endpoint;
        String key = guarded.credentials.orElseThrow().toString();
        Path authority = guarded.directory.resolve("data/tls/authority.pem");

        ThalwegException none = refused(Map.of("THALWEG_ENDPOINT", guarded.endpoint), stream);
        assertInstanceOf(AuthenticationException.class, none);
        assertTrue(none.getMessage().contains("AWS_ACCESS_KEY_ID"), none.getMessage());
        assertTrue(!none.requestId().isEmpty());
        Map<String, String> wrong =
                Map.of("THALWEG_ENDPOINT", guarded.endpoint, "AWS_ACCESS_KEY_ID", "a", "AWS_SECRET_ACCESS_KEY", "b");
        assertInstanceOf(AuthenticationException.class, refused(wrong, stream));
        ThalwegException unknown = refused(Map.of("THALWEG_ENDPOINT", https, "THALWEG_CREDENTIALS", key), stream);
        assertTrue(unknown.getMessage().matches("(?i).*certif.*"), unknown.getMessage());

        Map<String, String> right =
                Map.of(
                        "THALWEG_ENDPOINT", https,
                        "THALWEG_CREDENTIALS", key,
                        "THALWEG_TLS_AUTHORITY", authority.toString());
        guarded.put(stream, List.of("key:a"));
        Cluster client = new Cluster.Builder(right).build();
        try (Worker worker = guarded.worker(stream, "readers").cluster(client).build()) {
            assertEquals("a", worker.iterator().next().text());
        }
    }

    /** It has signed no certificate of the cluster. */
    private static final String OTHER_AUTHORITY =
            """
            -----BEGIN CERTIFICATE-----
            MIIBdzCCAR2gAwIBAgIUaN2f4CbRsp1o/cyMgSDfgw8TO6IwCgYIKoZIzj0EAwIw
            EDEOMAwGA1UEAwwFb3RoZXIwIBcNMjYxMjIyMTMwNTQ3WhgPMjEyNjExMjgxMzA1
            NDdaMBAxDjAMBgNVBAMMBW90aGVyMFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgAE
            9dI147MzybDRoa+W4UKA95Zii1XIyZhoiCxsRxWFMzkQLBcskxa1/T4VMjBKJo2b
            bc0k/xfa0Z7lmvDs3UQoW6NTMFEwHQYDVR0OBBYEFIoQszyINV34RLZHlamYsgzH
            R8/3MB8GA1UdIwQYMBaAFIoQszyINV34RLZHlamYsgzHR8/3MA8GA1UdEwEB/wQF
            MAMBAf8wCgYIKoZIzj0EAwIDSAAwRQIhAJmYk3Aa55TjaoWAgR1KF7RZFvJCJ5nT
            xY9icphluXNPAiAwNGofrlQc1tGiNOhRACPOm6mjLJbv4PenNhVzIgrGIQ==
            -----END CERTIFICATE-----
            """;

    @Test
    void aTlsFileThatIsRenewedOnDiskIsUsedByTheNextConnection(@TempDir Path folder) throws IOException {
        DevCluster guarded = DevCluster.guarded();
        String stream = guarded.stream(1);
        Path authority = Files.writeString(folder.resolve("authority.pem"), OTHER_AUTHORITY);
        Cluster client =
                new Cluster.Builder(Map.of())
                        .endpoints(guarded.endpoint)
                        .credentials(guarded.credentials.orElseThrow())
                        .tlsAuthority(authority)
                        .build();
        Files.write(authority, Files.readAllBytes(guarded.directory.resolve("data/tls/authority.pem")));
        Groups groups = new Groups(client, Eventually.LIMIT);
        assertEquals(1, groups.list(stream).size());
        // While a file is being written, the earlier one serves.
        Files.writeString(authority, "");
        assertEquals(1, groups.list(stream).size());
    }

    @Test
    void aDeletedAccessKeyEndsAWorkerAndFailsRecords(@TempDir Path folder) throws Exception {
        DevCluster guarded = DevCluster.guarded();
        String stream = guarded.stream(1);
        Path file = Files.writeString(folder.resolve("key"), guarded.command("admin", "access-key", "create"));
        AccessKey key = AccessKey.fromFile(file);
        Cluster client = new Cluster.Builder(Map.of()).endpoints(guarded.endpoint).credentials(key).build();
        try (Producer producer = Producer.builder(stream).cluster(client).build();
                Worker worker = guarded.worker(stream, "readers").cluster(client).build()) {
            producer.send("key", "a").join();
            Iterator<StreamRecord> records = worker.iterator();
            assertEquals("a", records.next().text());
            guarded.command("admin", "access-key", "rm", key.id());
            long deleted = System.nanoTime();
            ThalwegException ended = assertThrows(AuthenticationException.class, records::next);
            assertTrue(ended.getMessage().contains("access key `" + key.id() + "`"), ended.getMessage());
            Throwable failed = assertThrows(CompletionException.class, producer.send("key", "b")::join).getCause();
            assertTrue(failed.getMessage().contains("access key `" + key.id() + "`"), failed.getMessage());
            assertFalse(assertInstanceOf(AuthenticationException.class, failed).perhapsApplied());
            assertTrue(System.nanoTime() - deleted < Eventually.LIMIT.toNanos());
        }
    }

    private static ThalwegException refused(Map<String, String> environment, String stream) {
        Groups groups = new Groups(new Cluster.Builder(environment).build(), Duration.ofSeconds(10));
        return assertThrows(ThalwegException.class, () -> groups.list(stream));
    }
}
