import com.amazonaws.auth.EnvironmentVariableCredentialsProvider;
import com.amazonaws.client.builder.AwsClientBuilder.EndpointConfiguration;
import com.amazonaws.kinesisvideo.parser.ebml.InputStreamParserByteSource;
import com.amazonaws.kinesisvideo.parser.mkv.Frame;
import com.amazonaws.kinesisvideo.parser.mkv.StreamingMkvReader;
import com.amazonaws.kinesisvideo.parser.utilities.FragmentMetadata;
import com.amazonaws.kinesisvideo.parser.utilities.FrameVisitor;
import com.amazonaws.kinesisvideo.parser.utilities.MkvTrackMetadata;
import com.amazonaws.services.kinesisvideo.AmazonKinesisVideoMediaClientBuilder;
import com.amazonaws.services.kinesisvideo.model.GetMediaRequest;
import com.amazonaws.services.kinesisvideo.model.StartSelector;
import java.nio.charset.StandardCharsets;
import java.util.Base64;
import java.util.Optional;

/** Prints the first frames of GetMedia as AWS's parser library sees them: Parser ENDPOINT STREAM FRAMES. */
public final class Parser implements FrameVisitor.FrameProcessor {
  private int framesLeft;

  private Parser(int frames) {
    framesLeft = frames;
  }

  @Override
  public void process(Frame frame, MkvTrackMetadata track, Optional<FragmentMetadata> metadata) {
    var fragment = metadata.orElseThrow();
    System.out.printf(
        "frame %s %d %d %s%n",
        fragment.getFragmentNumberString(),
        fragment.getProducerSideTimestampMillis(),
        fragment.getServerSideTimestampMillis(),
        StandardCharsets.US_ASCII.decode(Base64.getEncoder().encode(frame.getFrameData())));
    if (--framesLeft == 0) {
      System.exit(0);
    }
  }

  public static void main(String[] arguments) throws Exception {
    var client =
        AmazonKinesisVideoMediaClientBuilder.standard()
            .withEndpointConfiguration(new EndpointConfiguration(arguments[0], "us-east-1"))
            .withCredentials(new EnvironmentVariableCredentialsProvider())
            .build();
    var start = new StartSelector().withStartSelectorType("EARLIEST");
    var media = client.getMedia(new GetMediaRequest().withStreamName(arguments[1]).withStartSelector(start));
    StreamingMkvReader.createDefault(new InputStreamParserByteSource(media.getPayload()))
        .apply(FrameVisitor.create(new Parser(Integer.parseInt(arguments[2]))));
  }
}
