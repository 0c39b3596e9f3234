package thalweg;

import io.grpc.ClientCall;
import io.grpc.Metadata;
import io.grpc.Status;

/** A call that ends as soon as it starts, and sends nothing. */
final class FailedCall<Q, A> extends ClientCall<Q, A> {
    private final Status status;

    FailedCall(Status status) {
        this.status = status;
    }

    @Override
    public void start(Listener<A> listener, Metadata headers) {
        listener.onClose(status, new Metadata());
    }

    @Override
    public boolean isReady() {
        return false;
    }

    @Override
    public void request(int messages) {}

    @Override
    public void cancel(String message, Throwable cause) {}

    @Override
    public void halfClose() {}

    @Override
    public void sendMessage(Q message) {}
}
