import software.amazon.awssdk.core.SdkBytes;
import software.amazon.awssdk.services.firehose.FirehoseClient;
import software.amazon.awssdk.services.firehose.model.DeliveryStreamStatus;
import software.amazon.awssdk.services.firehose.model.Record;
import software.amazon.awssdk.services.firehose.model.ResourceNotFoundException;

/**
 * The Java SDK creates a Firehose delivery stream, changes it and writes to it.
 *
 * <p>The last line of the output is a JSON list of the records that must arrive.
 */
public final class Firehose {
  public static void main(String[] arguments) {
    String name = System.getenv("STREAM");
    try (FirehoseClient client = FirehoseClient.create()) {
      client.createDeliveryStream(request -> request
          .deliveryStreamName(name)
          .extendedS3DestinationConfiguration(
              s3 -> s3.roleARN("arn:aws:iam::000000000000:role/firehose").bucketARN("arn:aws:s3:::" + name)));
      var stream = client.describeDeliveryStream(request -> request.deliveryStreamName(name)).deliveryStreamDescription();
      check(stream.deliveryStreamStatus() == DeliveryStreamStatus.ACTIVE, stream);
      client.updateDestination(request -> request
          .deliveryStreamName(name)
          .currentDeliveryStreamVersionId(stream.versionId())
          .destinationId(stream.destinations().get(0).destinationId())
          .extendedS3DestinationUpdate(s3 -> s3.bufferingHints(hints -> hints.sizeInMBs(1).intervalInSeconds(0))));

      client.putRecord(request -> request.deliveryStreamName(name).record(line("one")));
      var batch = client.putRecordBatch(request -> request.deliveryStreamName(name).records(line("two"), line("three")));
      check(batch.failedPutCount() == 0, batch);
      try {
        check(false, client.deleteDeliveryStream(request -> request.deliveryStreamName("nobody")));
      } catch (ResourceNotFoundException expected) {
        System.out.println("[\"one\", \"two\", \"three\"]");
      }
    }
  }

  private static Record line(String text) {
    return Record.builder().data(SdkBytes.fromUtf8String(text + "\n")).build();
  }

  private static void check(boolean holds, Object answer) {
    if (!holds) {
      throw new IllegalStateException("unexpected answer: " + answer);
    }
  }
}
