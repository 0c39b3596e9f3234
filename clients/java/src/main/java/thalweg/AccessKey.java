package thalweg;

import java.io.IOException;
import java.nio.charset.Charset;
import java.nio.charset.CodingErrorAction;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.HashMap;
import java.util.Locale;
import java.util.Map;
import java.util.Optional;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * An access key of the cluster, from {@code thalweg admin access-key create}.
 *
 * @param id the public part
 * @param secret the secret part, which does not leave this process
 */
public record AccessKey(String id, String secret) {
    private static final String FORM =
            "the file contains no access key: expected the lines `aws_access_key_id = ID` and "
                    + "`aws_secret_access_key = SECRET`, or the JSON that `thalweg admin access-key create` prints";

    private static final String SEALED =
            "the secret is sealed and can be read only by the `thalweg` command: create a key for this program with "
                    + "`thalweg admin access-key create`";

    private static final Pattern JSON_FIELD = Pattern.compile("\"(id|secret)\"\\s*:\\s*\"([^\"\\\\]*)\"");
    private static final Pattern COMMENT_SIGN = Pattern.compile("(?U)(?<=\\s)[#;]");
    private static final Pattern SECTION_OR_VALUE = Pattern.compile("(?U)]|[^=\\s][=\\s]+[^=\\s]");

    /** Pasted text often has invisible characters around it. */
    private static final Pattern INVISIBLE_ENDS = Pattern.compile("^[\\p{Z}\\p{C}]+|[\\p{Z}\\p{C}]+$");

    private static final Map<String, String> NAMES =
            Map.of("aws_access_key_id", "id", "aws_secret_access_key", "secret");

    /**
     * Reads the key from a file as {@code thalweg --credentials} takes it.
     *
     * @param path the file
     * @return the key
     * @throws IllegalArgumentException if the file cannot be read or has no key
     */
    public static AccessKey fromFile(Path path) {
        String text;
        try {
            // A comment may be in another encoding.
            text = decode(Files.readAllBytes(path), CodingErrorAction.REPLACE);
        } catch (IOException error) {
            throw new IllegalArgumentException("cannot read the access key in " + path + ": " + error, error);
        }
        AccessKey key = find(text).orElseThrow(() -> new IllegalArgumentException(path + ": " + FORM));
        if (key.secret.startsWith("sealed:")) {
            throw new IllegalArgumentException(path + ": " + SEALED);
        }
        return key;
    }

    /** The key that the environment names, in the order of the {@code thalweg} command. */
    static Optional<AccessKey> fromEnvironment(Map<String, String> environment) {
        String path = environment.getOrDefault("THALWEG_CREDENTIALS", "").strip();
        if (!path.isEmpty()) {
            return Optional.of(fromFile(Path.of(path)));
        }
        String id = environment.getOrDefault("AWS_ACCESS_KEY_ID", "").strip();
        String secret = environment.getOrDefault("AWS_SECRET_ACCESS_KEY", "").strip();
        return id.isEmpty() || secret.isEmpty() ? Optional.empty() : Optional.of(new AccessKey(id, secret));
    }

    /** Names the key, and not its secret. */
    @Override
    public String toString() {
        return "AccessKey(" + id + ")";
    }

    /** Files saved on Windows may be UTF-16, or begin with a byte order mark. */
    static String decode(byte[] content, CodingErrorAction onMalformed) throws IOException {
        boolean isUtf16 = content.length >= 2 && (content[0] & content[1] & 0xFE) == 0xFE;
        Charset charset = isUtf16 ? StandardCharsets.UTF_16 : StandardCharsets.UTF_8;
        String text =
                charset.newDecoder()
                        .onMalformedInput(onMalformed)
                        .decode(java.nio.ByteBuffer.wrap(content))
                        .toString();
        return text.startsWith("\uFEFF") ? text.substring(1) : text;
    }

    private static Optional<AccessKey> find(String text) {
        Map<String, String> found = text.stripLeading().startsWith("{") ? fields(text) : linesOfDefaultProfile(text);
        found.values().removeIf(value -> value.contains("\uFFFD"));
        boolean isComplete = found.containsKey("id") && found.containsKey("secret");
        return isComplete ? Optional.of(new AccessKey(found.get("id"), found.get("secret"))) : Optional.empty();
    }

    private static Map<String, String> fields(String json) {
        Map<String, String> found = new HashMap<>();
        for (Matcher field = JSON_FIELD.matcher(json); field.find(); ) {
            found.put(field.group(1), field.group(2));
        }
        return found;
    }

    private static Map<String, String> linesOfDefaultProfile(String text) {
        Map<String, String> found = new HashMap<>();
        boolean isDefault = true;
        for (String saved : text.lines().toList()) {
            String line = INVISIBLE_ENDS.matcher(withoutComment(saved)).replaceAll("");
            if (line.startsWith("[")) {
                isDefault = line.split("]", 2)[0].replaceAll("[\\[ \t]", "").equals("default");
                continue;
            }
            String[] parts = line.replaceFirst("^(export |set |\\$env:)", "").split("(?U)[=\\s]+", 2);
            String name = NAMES.get(parts[0].toLowerCase(Locale.ROOT));
            if (isDefault && name != null && parts.length == 2) {
                found.put(name, parts[1].replaceAll("^[\"']+|[\"']+$", ""));
            }
        }
        found.values().removeIf(String::isEmpty);
        return found;
    }

    /** A comment begins with {@code #} or {@code ;} after white space, unless that is quoted or begins the value. */
    private static String withoutComment(String line) {
        for (Matcher sign = COMMENT_SIGN.matcher(line); sign.find(); ) {
            String before = line.substring(0, sign.start());
            if (!isOpen(before, '"') && !isOpen(before, '\'') && SECTION_OR_VALUE.matcher(before).find()) {
                return before;
            }
        }
        return line;
    }

    private static boolean isOpen(String text, char quote) {
        return text.chars().filter(one -> one == quote).count() % 2 == 1;
    }
}
