package thalweg;

import io.grpc.CallOptions;
import io.grpc.Channel;
import io.grpc.ClientCall;
import io.grpc.ClientInterceptor;
import io.grpc.MethodDescriptor;
import io.grpc.Status;
import java.net.InetAddress;
import java.net.UnknownHostException;
import java.util.Optional;

/**
 * Ends each call to a node whose name has no address. gRPC finds that out too, and then logs a stack trace for each
 * attempt.
 */
final class UnknownHost implements ClientInterceptor {
    private final Status status;

    private UnknownHost(UnknownHostException cause) {
        this.status = Status.UNAVAILABLE.withCause(cause);
    }

    /** Looks the name up, which may take some seconds. */
    static Optional<UnknownHost> check(String host) {
        try {
            InetAddress.getByName(host);
            return Optional.empty();
        } catch (UnknownHostException unknown) {
            return Optional.of(new UnknownHost(new UnknownHostException("the host name has no address")));
        }
    }

    @Override
    public <Q, A> ClientCall<Q, A> interceptCall(MethodDescriptor<Q, A> method, CallOptions options, Channel next) {
        return new FailedCall<>(status);
    }
}
