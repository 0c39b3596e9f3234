import com.amazonaws.auth.EnvironmentVariableCredentialsProvider;
import com.amazonaws.services.kinesisvideo.AmazonKinesisVideoPutMediaClient;
import com.amazonaws.services.kinesisvideo.PutMediaAckResponseHandler;
import com.amazonaws.services.kinesisvideo.model.AckEvent;
import com.amazonaws.services.kinesisvideo.model.FragmentTimecodeType;
import com.amazonaws.services.kinesisvideo.model.PutMediaRequest;
import java.io.ByteArrayInputStream;
import java.net.URI;
import java.util.Date;
import java.util.concurrent.CompletableFuture;

/** Sends its input with AWS's SDK, and prints the acknowledgements: PutMedia ENDPOINT STREAM START_MS. */
public final class PutMedia {
  private PutMedia() {}

  public static void main(String[] arguments) throws Exception {
    var request =
        new PutMediaRequest()
            .withStreamName(arguments[1])
            .withFragmentTimecodeType(FragmentTimecodeType.RELATIVE)
            .withProducerStartTimestamp(new Date(Long.parseLong(arguments[2])))
            .withPayload(new ByteArrayInputStream(System.in.readAllBytes()));
    var ended = new CompletableFuture<Void>();
    var handler =
        new PutMediaAckResponseHandler() {
          @Override
          public void onAckEvent(AckEvent ack) {
            System.out.println("ack " + ack.getAckEventType() + " " + ack.getFragmentNumber());
          }

          @Override
          public void onFailure(Throwable failure) {
            ended.completeExceptionally(failure);
          }

          @Override
          public void onComplete() {
            ended.complete(null);
          }
        };
    try (var client =
        AmazonKinesisVideoPutMediaClient.builder()
            .withEndpoint(URI.create(arguments[0]))
            .withRegion("us-east-1")
            .withCredentials(new EnvironmentVariableCredentialsProvider())
            .build()) {
      client.putMedia(request, handler);
      ended.get();
    }
    System.exit(0);
  }
}
