import com.fasterxml.jackson.databind.ObjectMapper;
import io.apicurio.registry.utils.converter.avro.AvroData;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.Proxy;
import java.net.URI;
import java.nio.ByteBuffer;
import java.util.HashMap;
import java.util.Map;
import org.apache.avro.generic.GenericDatumWriter;
import org.apache.avro.io.EncoderFactory;
import org.apache.kafka.connect.data.Schema;
import org.apache.kafka.connect.data.SchemaAndValue;
import org.apache.kafka.connect.storage.Converter;

/**
 * Writes Avro with a schema registry's five-byte prefix. Confluent's converter is not on Maven Central, so Apicurio's
 * translates the schemas and values.
 */
public final class AvroConverter implements Converter {
  private final AvroData avro = new AvroData(100);
  private final ObjectMapper json = new ObjectMapper();
  private final Map<org.apache.avro.Schema, Integer> ids = new HashMap<>();
  private String registry;

  @Override
  public void configure(Map<String, ?> settings, boolean isKey) {
    registry = (String) settings.get("schema.registry.url");
  }

  @Override
  public byte[] fromConnectData(String topic, Schema schema, Object value) {
    if (value == null) {
      return null;
    }
    try {
      var translated = avro.fromConnectSchema(schema);
      var bytes = new ByteArrayOutputStream();
      bytes.write(ByteBuffer.allocate(5).putInt(1, id(topic, translated)).array());
      var encoder = EncoderFactory.get().directBinaryEncoder(bytes, null);
      new GenericDatumWriter<>(translated).write(avro.fromConnectData(schema, value), encoder);
      return bytes.toByteArray();
    } catch (IOException error) {
      throw new UncheckedIOException(error);
    }
  }

  private int id(String topic, org.apache.avro.Schema schema) throws IOException {
    if (!ids.containsKey(schema)) {
      var request = URI.create(registry + "/subjects/" + topic + "/versions").toURL().openConnection(Proxy.NO_PROXY);
      request.setDoOutput(true);
      json.writeValue(request.getOutputStream(), Map.of("schema", schema.toString()));
      ids.put(schema, json.readTree(request.getInputStream()).get("id").asInt());
    }
    return ids.get(schema);
  }

  @Override
  public SchemaAndValue toConnectData(String topic, byte[] value) {
    throw new UnsupportedOperationException("only source connectors use this converter");
  }
}
