package thalweg;

import io.grpc.CallOptions;
import io.grpc.Channel;
import io.grpc.ClientCall;
import io.grpc.ClientInterceptor;
import io.grpc.MethodDescriptor;
import io.grpc.Status;
import java.net.UnknownHostException;

/**
 * Ends each call to a node whose name has no address. gRPC finds that out too, and then logs a stack trace for each
 * attempt.
 */
final class UnknownHost implements ClientInterceptor {
    @Override
    public <Q, A> ClientCall<Q, A> interceptCall(MethodDescriptor<Q, A> method, CallOptions options, Channel next) {
        UnknownHostException cause = new UnknownHostException("the host name has no address");
        return new FailedCall<>(Status.UNAVAILABLE.withCause(cause));
    }
}
