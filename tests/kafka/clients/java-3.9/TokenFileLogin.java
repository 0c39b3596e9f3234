import java.io.IOException;
import java.util.List;
import java.util.Map;
import javax.security.auth.callback.Callback;
import javax.security.auth.callback.UnsupportedCallbackException;
import javax.security.auth.login.AppConfigurationEntry;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler;

/** Reads the token file again for each login. Before version 4.1, Kafka's own handler reads it only once. */
public class TokenFileLogin extends OAuthBearerLoginCallbackHandler {
    private Runnable readFile;

    @Override
    public void configure(Map<String, ?> settings, String mechanism, List<AppConfigurationEntry> jaas) {
        readFile = () -> super.configure(settings, mechanism, jaas);
    }

    @Override
    public void handle(Callback[] callbacks) throws IOException, UnsupportedCallbackException {
        readFile.run();
        super.handle(callbacks);
    }
}
