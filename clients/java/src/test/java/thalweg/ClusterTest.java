package thalweg;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** The settings of a cluster, as people write them. */
class ClusterTest {
    @TempDir Path folder;

    @ParameterizedTest
    @ValueSource(strings = {"localhost", "http://host:1/path", "ftp://host:1", "host:0", "a b:1", "::1", "host:x"})
    void whatIsNoEndpointIsRefused(String given) {
        Cluster.Builder builder = new Cluster.Builder(Map.of()).endpoints(given);
        String message = assertThrows(IllegalArgumentException.class, builder::build).getMessage();
        assertTrue(message.contains("is not an endpoint: expected host:port"), message);
    }

    @Test
    void endpointsAreTakenAsPeoplePasteThem() {
        String given = " HTTP://127.0.0.1:4567/ ,[::1]:4567,\uFEFFnode-1.example.com:4567\r\n,http://thalweg.internal";
        Cluster cluster = new Cluster.Builder(Map.of("THALWEG_ENDPOINT", given)).build();
        assertEquals("127.0.0.1:4567, [::1]:4567, node-1.example.com:4567, thalweg.internal:80", cluster.toString());
        assertEquals("127.0.0.1:4567", new Cluster.Builder(Map.of()).build().toString());
    }

    @Test
    void aFileWithAnAccessKeyIsReadAsPeopleSaveIt() throws IOException {
        List<byte[]> contents =
                List.of(
                        "aws_access_key_id = AK1\naws_secret_access_key = s/1=\n".getBytes(StandardCharsets.UTF_8),
                        "\uFEFFexport AWS_ACCESS_KEY_ID=AK1\r\nexport AWS_SECRET_ACCESS_KEY='s/1='\r\n"
                                .getBytes(StandardCharsets.UTF_8),
                        "[default]\naws_access_key_id=AK1\naws_secret_access_key=s/1=\n[other]\naws_access_key_id=B"
                                .getBytes(StandardCharsets.UTF_16),
                        "{\"id\": \"AK1\", \"secret\": \"s/1=\"}".getBytes(StandardCharsets.UTF_8));
        for (byte[] content : contents) {
            Path file = Files.write(folder.resolve("key"), content);
            assertEquals(new AccessKey("AK1", "s/1="), AccessKey.fromFile(file));
        }
    }

    @Test
    void theSharedCredentialsFilesAreReadAsInEveryLanguage() throws IOException {
        Path shared = Path.of("../../tests/clients/conformance/credentials");
        for (String row : Files.readAllLines(shared.resolve("expected.tsv"))) {
            String[] fields = row.split("\t");
            Path file = shared.resolve(fields[0]);
            if (fields.length > 1) {
                assertEquals(new AccessKey(fields[1], fields[2]), AccessKey.fromFile(file), row);
            } else {
                Exception refusal = assertThrows(IllegalArgumentException.class, () -> AccessKey.fromFile(file), row);
                assertTrue(refusal.getMessage().contains("contains no access key"), row);
            }
        }
    }

    @Test
    void aFileWithoutAnAccessKeyIsRefused() throws IOException {
        Path file = Files.writeString(folder.resolve("key"), "hello");
        String message = assertThrows(IllegalArgumentException.class, () -> AccessKey.fromFile(file)).getMessage();
        assertTrue(message.contains("key: the file contains no access key: expected the lines"), message);
        Files.writeString(file, "aws_access_key_id = AK1\naws_secret_access_key = sealed:AbC=\n");
        message = assertThrows(IllegalArgumentException.class, () -> AccessKey.fromFile(file)).getMessage();
        assertTrue(message.contains("thalweg admin access-key create"), message);
        Path missing = folder.resolve("missing");
        message = assertThrows(IllegalArgumentException.class, () -> AccessKey.fromFile(missing)).getMessage();
        assertTrue(message.startsWith("cannot read the access key in"), message);
    }

    @Test
    void aFileThatIsNoCertificateIsNamed() throws IOException {
        Path file = Files.writeString(folder.resolve("authority.pem"), "hello");
        Cluster.Builder builder = new Cluster.Builder(Map.of("THALWEG_TLS_AUTHORITY", file.toString()));
        String message = assertThrows(IllegalArgumentException.class, builder::build).getMessage();
        assertTrue(message.contains("authority.pem is not a PEM file"), message);
    }
}
