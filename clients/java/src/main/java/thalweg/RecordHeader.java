package thalweg;

import com.google.protobuf.ByteString;
import java.util.Objects;
import java.util.Optional;
import thalweg.proto.v1.Header;

/** A name and a value that travel with a record. A record may have a name several times. Immutable. */
public final class RecordHeader {
    final Header message;

    RecordHeader(Header message) {
        this.message = message;
    }

    /**
     * A header with bytes.
     *
     * @param name at most 65,535 bytes as UTF-8
     * @param value is copied; null is Kafka's null, which differs from an empty value
     * @return the header
     */
    public static RecordHeader of(String name, byte[] value) {
        return withValue(name, Optional.ofNullable(value).map(ByteString::copyFrom));
    }

    /**
     * A header with a text.
     *
     * @param name at most 65,535 bytes as UTF-8
     * @param text is written as UTF-8; null is Kafka's null
     * @return the header
     */
    public static RecordHeader of(String name, String text) {
        return withValue(name, Optional.ofNullable(text).map(ByteString::copyFromUtf8));
    }

    private static RecordHeader withValue(String name, Optional<ByteString> value) {
        Objects.requireNonNull(name, "a header name is null: every header needs a name");
        Header.Builder message = Header.newBuilder().setName(name);
        value.ifPresent(message::setValue);
        return new RecordHeader(message.build());
    }

    /**
     * The name.
     *
     * @return at most 65,535 bytes as UTF-8
     */
    public String name() {
        return message.getName();
    }

    /**
     * The value, as it was written.
     *
     * @return a copy; empty for Kafka's null
     */
    public Optional<byte[]> value() {
        return message.hasValue() ? Optional.of(message.getValue().toByteArray()) : Optional.empty();
    }

    /**
     * The value as UTF-8 text.
     *
     * @return the text; empty for Kafka's null
     */
    public Optional<String> text() {
        return message.hasValue() ? Optional.of(message.getValue().toStringUtf8()) : Optional.empty();
    }

    @Override
    public boolean equals(Object other) {
        return other instanceof RecordHeader header && message.equals(header.message);
    }

    @Override
    public int hashCode() {
        return message.hashCode();
    }

    /** Shows the name, and the size of the value. */
    @Override
    public String toString() {
        return "header `%s`, %s".formatted(name(), message.hasValue() ? message.getValue().size() + " bytes" : "null");
    }
}
