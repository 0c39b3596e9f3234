package thalweg;

import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Map;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** Roles. tests/clients/conformance/roles.py tests them with a real node. */
class RoleTest {
    @Test
    void mistakesInTheSettingsOfARoleAreNamed(@TempDir Path folder) throws IOException {
        Path empty = Files.writeString(folder.resolve("empty"), "\n");
        refuses("needs a token", builder().role("app"));
        refuses("cannot read the token", builder().tokenFile(folder.resolve("missing")));
        refuses("is empty", builder().tokenFile(empty));
        refuses("a key or a token", builder().tokenFile(empty).credentials(new AccessKey("id", "secret")));
    }

    private static Cluster.Builder builder() {
        return new Cluster.Builder(Map.of());
    }

    private static void refuses(String said, Cluster.Builder builder) {
        String message = assertThrows(IllegalArgumentException.class, builder::build).getMessage();
        assertTrue(message.contains(said), message);
    }
}
