package thalweg;

import io.grpc.CallOptions;
import io.grpc.Channel;
import io.grpc.ClientCall;
import io.grpc.ClientInterceptor;
import io.grpc.ForwardingClientCall.SimpleForwardingClientCall;
import io.grpc.ForwardingClientCallListener.SimpleForwardingClientCallListener;
import io.grpc.ManagedChannel;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;
import io.grpc.Status;
import java.io.IOException;
import java.lang.System.Logger;
import java.lang.System.Logger.Level;
import java.lang.ref.WeakReference;
import java.nio.charset.CodingErrorAction;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicReference;
import thalweg.proto.v1.AssumeRoleRequest;
import thalweg.proto.v1.AssumeRoleResponse;
import thalweg.proto.v1.SessionServiceGrpc;

/**
 * A role: exchanges the token in a file for sessions, whose keys sign calls.
 *
 * <p>Holds: a call waits for an exchange only if there is no usable session. A session that has signed a call is
 * renewed in the background at half of its lifetime, so renewals end when the calls do.
 */
final class Role {
    /** Parts of a session's lifetime. The last tenth is the margin for a call to reach its node. */
    private static final double RENEW_AT = 0.5;

    private static final double RETRY_EVERY = 0.05;
    private static final double USABLE_UNTIL = 0.9;

    private static final Duration EXCHANGE_TIMEOUT = Duration.ofSeconds(5);
    private static final Logger LOG = System.getLogger("thalweg");

    private final String name;
    private final Path tokenFile;
    private final AtomicReference<RoleSession> current = new AtomicReference<>();

    private record RoleSession(Signer signer, long began, long lifetimeNanos, AtomicBoolean isUsed) {
        long nanosUntil(double part) {
            return began + (long) (part * lifetimeNanos) - System.nanoTime();
        }

        boolean isUsable() {
            return nanosUntil(USABLE_UNTIL) > 0;
        }
    }

    /** Checks the file, and calls no node. */
    Role(String name, Path tokenFile) {
        this.name = name;
        this.tokenFile = tokenFile;
        readToken();
    }

    /** Signs the calls to a node. Making a call blocks during an exchange. */
    ClientInterceptor interceptor(Cluster cluster, Endpoint node) {
        return new ClientInterceptor() {
            @Override
            public <Q, A> ClientCall<Q, A> interceptCall(
                    MethodDescriptor<Q, A> method, CallOptions options, Channel next) {
                if (SessionServiceGrpc.SERVICE_NAME.equals(method.getServiceName())) {
                    return next.newCall(method, options);
                }
                try {
                    RoleSession session = session(next, node, options);
                    if (!session.isUsed.getAndSet(true)) {
                        renewAfter(session.nanosUntil(RENEW_AT), session, new WeakReference<>(cluster));
                    }
                    return watched(session.signer.interceptCall(method, options, next), session);
                } catch (ThalwegException error) {
                    return new FailedCall<>(Status.UNAVAILABLE.withCause(error));
                }
            }
        };
    }

    private RoleSession session(Channel channel, Endpoint node, CallOptions options) {
        RoleSession session = current.get();
        if (session != null && session.isUsable()) {
            return session;
        }
        Duration patience =
                Optional.ofNullable(options.getDeadline())
                        .map(deadline -> Duration.ofNanos(deadline.timeRemaining(TimeUnit.NANOSECONDS)))
                        .orElse(EXCHANGE_TIMEOUT);
        try {
            return exchange(channel, node, patience);
        } catch (ThalwegException error) {
            if (session == null || Errors.isTransient(error)) {
                throw error;
            }
            // The token has worked before. Its issuer may be down, and replace it later.
            throw Errors.create("UNAVAILABLE", error.getMessage(), false, error.requestId());
        }
    }

    private <Q, A> ClientCall<Q, A> watched(ClientCall<Q, A> call, RoleSession session) {
        return new SimpleForwardingClientCall<>(call) {
            @Override
            public void start(Listener<A> listener, Metadata headers) {
                Listener<A> watching =
                        new SimpleForwardingClientCallListener<>(listener) {
                            @Override
                            public void onClose(Status status, Metadata trailers) {
                                boolean isRefused = status.getCode() == Status.Code.UNAUTHENTICATED;
                                super.onClose(isRefused ? noteRefusal(status, trailers, session) : status, trailers);
                            }
                        };
                super.start(watching, headers);
            }
        };
    }

    /** Drops a session that the cluster has ended early. If the token is refused too, that is final. */
    private Status noteRefusal(Status status, Metadata trailers, RoleSession session) {
        if (session.isUsable()) {
            current.compareAndSet(session, null);
        }
        // The next attempt gets a new session.
        String requestId = Errors.requestId(trailers).orElse("");
        return status.withCause(Errors.create("UNAVAILABLE", status.getDescription(), false, requestId));
    }

    private void renewAfter(long nanos, RoleSession session, WeakReference<Cluster> owner) {
        CompletableFuture.delayedExecutor(nanos, TimeUnit.NANOSECONDS).execute(() -> renew(session, owner));
    }

    private void renew(RoleSession session, WeakReference<Cluster> owner) {
        Cluster cluster = owner.get();
        if (cluster == null || current.get() != session || !session.isUsable()) {
            return;
        }
        Endpoint node = cluster.shuffled().get(0);
        ManagedChannel channel = cluster.connect(node);
        try {
            exchange(channel, node, EXCHANGE_TIMEOUT);
        } catch (ThalwegException error) {
            LOG.log(Level.WARNING, "the session is still valid, but its renewal failed: {0}", error.getMessage());
            renewAfter((long) (RETRY_EVERY * session.lifetimeNanos), session, owner);
        } finally {
            channel.shutdownNow();
        }
    }

    private RoleSession exchange(Channel channel, Endpoint node, Duration patience) {
        long began = System.nanoTime();
        AssumeRoleResponse response;
        try {
            AssumeRoleRequest request = AssumeRoleRequest.newBuilder().setRole(name).setToken(readToken()).build();
            response = NodeCalls.attempt(channel, node, SessionServiceGrpc.getAssumeRoleMethod(), request, patience);
        } catch (IllegalArgumentException unreadable) {
            throw Errors.local("UNAUTHENTICATED", unreadable.getMessage());
        } catch (ThalwegException error) {
            throw Errors.unsent("cannot exchange the token in " + tokenFile, error);
        }
        Signer signer = new Signer(new AccessKey(response.getAccessKeyId(), response.getSecret()));
        long lifetimeNanos = TimeUnit.MILLISECONDS.toNanos(response.getLifetimeMs());
        RoleSession session = new RoleSession(signer, began, lifetimeNanos, new AtomicBoolean());
        current.set(session);
        return session;
    }

    private String readToken() {
        String token;
        try {
            token = AccessKey.decode(Files.readAllBytes(tokenFile), CodingErrorAction.REPORT).strip();
        } catch (IOException error) {
            throw new IllegalArgumentException("cannot read the token in " + tokenFile + ": " + error, error);
        }
        if (token.isEmpty()) {
            throw new IllegalArgumentException(tokenFile + " is empty: expected an OpenID Connect token");
        }
        return token;
    }
}
