import com.amazonaws.auth.EnvironmentVariableCredentialsProvider;
import com.amazonaws.kinesisvideo.client.KinesisVideoClientConfiguration;
import com.amazonaws.kinesisvideo.java.auth.JavaCredentialsProviderImpl;
import com.amazonaws.kinesisvideo.java.client.KinesisVideoJavaClientFactory;
import com.amazonaws.kinesisvideo.java.mediasource.file.ImageFileMediaSource;
import com.amazonaws.kinesisvideo.java.mediasource.file.ImageFileMediaSourceConfiguration;
import com.amazonaws.kinesisvideo.producer.KinesisVideoFragmentAck;
import com.amazonaws.kinesisvideo.producer.KinesisVideoFrame;
import com.amazonaws.kinesisvideo.streaming.DefaultStreamCallbacks;
import java.nio.ByteBuffer;
import java.util.Base64;
import java.util.Scanner;
import java.util.concurrent.Executors;
import org.apache.logging.log4j.LogManager;

/**
 * A camera with AWS's producer library: Producer ENDPOINT STREAM. It prints the acknowledgements.
 *
 * <p>Its input is the codec's private data, and then the flags and the data of each frame. Data is in base64.
 */
public final class Producer {
  /** The library counts in units of 100 ns. */
  private static final long MILLISECOND = 10_000;

  private static final long FRAME_MS = 40;

  private Producer() {}

  public static void main(String[] arguments) throws Exception {
    // The threads of the library would keep the program alive after a failure.
    Thread.currentThread()
        .setUncaughtExceptionHandler(
            (thread, failure) -> {
              failure.printStackTrace();
              System.exit(1);
            });
    var configuration =
        KinesisVideoClientConfiguration.builder()
            .withEndpoint(arguments[0])
            .withRegion("us-east-1")
            .withCredentialsProvider(new JavaCredentialsProviderImpl(new EnvironmentVariableCredentialsProvider()))
            .build();
    var callbacks =
        new DefaultStreamCallbacks() {
          @Override
          public void fragmentAckReceived(long upload, KinesisVideoFragmentAck ack) {
            System.out.println("ack " + ack.getAckType().getIntType() + " " + ack.getSequenceNumber());
          }
        };
    var client =
        KinesisVideoJavaClientFactory.createKinesisVideoClient(
            LogManager.getLogger(Producer.class), configuration, Executors.newScheduledThreadPool(2), callbacks, null);
    // The source of AWS's sample gives the settings of the stream. It is not started, because it repeats its files forever.
    var source = new ImageFileMediaSource(arguments[1]);
    source.configure(new ImageFileMediaSourceConfiguration.Builder().fps(25).contentType("video/h264").build());
    client.registerMediaSource(source);

    var sink = source.getMediaSourceSink();
    var input = new Scanner(System.in);
    sink.onCodecPrivateData(Base64.getDecoder().decode(input.next()));
    sink.onFragmentMetadata("ROOM", "hall", true);
    long startMs = System.currentTimeMillis();
    for (int nth = 0; input.hasNext(); nth++) {
      int flags = input.nextInt();
      var data = ByteBuffer.wrap(Base64.getDecoder().decode(input.next()));
      long time = (startMs + nth * FRAME_MS) * MILLISECOND;
      sink.onFrame(new KinesisVideoFrame(nth, flags, time, time, FRAME_MS * MILLISECOND, data));
      Thread.sleep(FRAME_MS);
    }
    source.stop();
    System.exit(0);
  }
}
