package thalweg;

import com.google.protobuf.InvalidProtocolBufferException;
import com.google.rpc.ErrorInfo;
import io.grpc.Metadata;
import io.grpc.Status;
import io.grpc.protobuf.StatusProto;
import java.net.ConnectException;
import java.net.UnknownHostException;
import java.security.GeneralSecurityException;
import java.time.Duration;
import java.util.Optional;
import java.util.Set;
import javax.crypto.BadPaddingException;
import javax.net.ssl.SSLHandshakeException;
import thalweg.ThalwegException.Details;

/** Errors of calls as exceptions, and what follows from their reasons. */
final class Errors {
    /** How long an error that a node may return only because it is outdated is not reported. */
    static final Duration MISSING_GRACE = Duration.ofSeconds(1);

    private static final long RETRY_AFTER_MILLIS_MAX = 60_000;

    /** What to do if no node answers. */
    static final String CHECK_CLUSTER =
            "; check that the cluster is running, and verify the addresses in `endpoints` or THALWEG_ENDPOINT";

    /** So begins what a node says to a client whose connection is not encrypted, or whose certificate is not valid. */
    private static final String TLS_DEMAND = "this port accepts only ";

    private static final Metadata.Key<String> REQUEST_ID =
            Metadata.Key.of("x-request-id", Metadata.ASCII_STRING_MARSHALLER);

    /** The same call fails again. Later versions may have further reasons: they do not end a worker or producer. */
    private static final Set<String> PERMANENT =
            Set.of(
                    "INVALID_ARGUMENT",
                    "STREAM_NOT_FOUND",
                    "SHARD_NOT_FOUND",
                    "NODE_NOT_FOUND",
                    "CONSUMER_NOT_FOUND",
                    "GROUP_NOT_FOUND",
                    "JOB_NOT_FOUND",
                    "ACCESS_KEY_NOT_FOUND",
                    "ALREADY_EXISTS",
                    "IN_USE",
                    "LIMIT_EXCEEDED",
                    "UNAUTHENTICATED",
                    "PERMISSION_DENIED",
                    "TAKEN_OVER",
                    "KEY_UNAVAILABLE",
                    "TOO_OLD");

    /** A node learns of a new stream, consumer group, queue or access key a moment after the node that made it. */
    private static final Set<String> PERHAPS_OUTDATED =
            Set.of("STREAM_NOT_FOUND", "GROUP_NOT_FOUND", "JOB_NOT_FOUND", "UNAUTHENTICATED", "PERMISSION_DENIED");

    private Errors() {}

    /** Whether the same call may succeed at another node or later. */
    static boolean isTransient(ThalwegException error) {
        return !PERMANENT.contains(error.reason());
    }

    /** Whether another node may know what the call names, or the call itself. */
    static boolean mayBeOutdated(ThalwegException error) {
        return PERHAPS_OUTDATED.contains(error.reason()) || error.isOfOldNode;
    }

    /** The exception of a reason. */
    static ThalwegException create(String reason, String message, boolean perhapsApplied, String requestId) {
        Details details = new Details(message, reason, perhapsApplied, requestId);
        return switch (reason) {
            case "INVALID_ARGUMENT" -> new InvalidRequestException(details);
            case "STREAM_NOT_FOUND" -> new StreamNotFoundException(details);
            case "GROUP_NOT_FOUND" -> new GroupNotFoundException(details);
            case "JOB_NOT_FOUND" -> new QueueNotFoundException(details);
            case "ALREADY_EXISTS" -> new AlreadyExistsException(details);
            case "IN_USE" -> new InUseException(details);
            case "UNAUTHENTICATED" -> new AuthenticationException(details);
            case "PERMISSION_DENIED" -> new PermissionDeniedException(details);
            case "TAKEN_OVER" -> new TakenOverException(details);
            case "UNAVAILABLE", "THROTTLED", "DISK_FULL", "TIMEOUT", "OUTCOME_UNKNOWN", "CORRUPT_DATA" ->
                    new UnavailableException(details);
            case "KEY_UNAVAILABLE" -> new UnavailableException(details);
            default -> new ThalwegException(details);
        };
    }

    /** The same error if an earlier attempt, or an attempt for another record, has perhaps made the change. */
    static ThalwegException copy(ThalwegException error, boolean perhapsApplied) {
        return create(error.reason(), error.getMessage(), perhapsApplied, error.requestId());
    }

    /** The same error, which names a slow start of this JVM if that may have used up the timeout. */
    static ThalwegException explained(ThalwegException error, Duration timeout) {
        String explanation = error.reason().equals("TIMEOUT") ? Startup.OF_PROCESS.explanation(timeout) : "";
        return explanation.isEmpty()
                ? error
                : create(error.reason(), error.getMessage() + explanation, error.perhapsApplied(), error.requestId());
    }

    /** The error of a call that was not sent, because a call that it depends on has failed. */
    static ThalwegException unsent(String context, ThalwegException cause) {
        ThalwegException error = create(cause.reason(), context + ": " + cause.getMessage(), false, cause.requestId());
        error.isOfOldNode = cause.isOfOldNode;
        error.isOfTls = cause.isOfTls;
        error.retryAfterMillis = cause.retryAfterMillis;
        return error;
    }

    /** An error that this library has found, and not a node. */
    static ThalwegException local(String reason, String message) {
        return create(reason, message, false, "");
    }

    /** Throws an error if the answer to the creation of something lacks a setting. */
    static void checkKept(String what, String setting, boolean isKept) {
        if (!isKept) {
            String message = "%s exists without `%s`, which the node does not support: delete it and upgrade all nodes";
            throw create("INVALID_ARGUMENT", message.formatted(what, setting), true, "");
        }
    }

    /** Throws an error that another thread has found. The stack trace shows the program that learns of it. */
    static void throwHere(ThalwegException error) {
        error.fillInStackTrace();
        throw error;
    }

    /** Of two errors of one call, the one to report: an attempt that ran out of time does not say why. */
    static ThalwegException clearest(Optional<ThalwegException> earlier, ThalwegException latest) {
        return latest.reason().equals("TIMEOUT") ? earlier.orElse(latest) : latest;
    }

    /** The error after all attempts: names the nodes, the last cause, and what to check. */
    static ThalwegException unavailable(Cluster cluster, ThalwegException last, Duration waited, boolean perhaps) {
        String message =
                "no node could serve the request within %s (%s): %s"
                                .formatted(seconds(waited), cluster, last.getMessage())
                        + CHECK_CLUSTER;
        return new UnavailableException(new Details(message, last.reason(), perhaps, last.requestId()));
    }

    /** A time as messages show it, such as {@code 0.5 s}. */
    static String seconds(Duration duration) {
        return (duration.toMillis() / 1000.0 + " s").replace(".0 s", " s");
    }

    /**
     * The exception for a call to a node that has ended with a status.
     *
     * @param requestId that of the headers; a call without headers has it in its trailers
     */
    static ThalwegException fromStatus(Status status, Metadata trailers, Endpoint node, String requestId) {
        if (status.getCause() instanceof ThalwegException ofRole) {
            return ofRole;
        }
        ThalwegException error = fromStatus(status, trailers, node.toString(), requestId(trailers).orElse(requestId));
        error.isOfTls |= error.getMessage().startsWith(TLS_DEMAND);
        return error;
    }

    static Optional<String> requestId(Metadata metadata) {
        return Optional.ofNullable(metadata.get(REQUEST_ID));
    }

    private static ThalwegException fromStatus(Status status, Metadata trailers, String node, String requestId) {
        String message = Optional.ofNullable(status.getDescription()).orElse("");
        Optional<ErrorInfo> info = errorInfo(status, trailers);
        if (info.isPresent()) {
            boolean perhaps = "unknown".equals(info.get().getMetadataMap().get("applied"));
            ThalwegException error = create(info.get().getReason(), message, perhaps, requestId);
            error.redirect = info.get().getMetadataOrDefault("leader_address", "");
            error.isPlanned = info.get().containsMetadata("planned");
            String delay = info.get().getMetadataOrDefault("retry_after_ms", "");
            if (delay.matches("[0-9]{1,18}")) {
                error.retryAfterMillis = Math.min(Long.parseLong(delay), RETRY_AFTER_MILLIS_MAX);
            }
            return error;
        }
        Optional<Throwable> cause = innermost(status.getCause());
        Optional<String> fault = cause.flatMap(inner -> Tls.fault(inner, node));
        if (fault.isPresent()) {
            ThalwegException unfit = create("UNAVAILABLE", fault.get(), false, requestId);
            unfit.isOfTls = true;
            return unfit;
        }
        if (cause.isPresent() && neverConnected(cause.get())) {
            return create("UNAVAILABLE", "cannot connect to " + node + ": " + describe(cause.get()), false, requestId);
        }
        return switch (status.getCode()) {
            case UNIMPLEMENTED -> {
                String older = "the node at " + node + " runs an older version that does not support this call: "
                        + "upgrade it";
                ThalwegException unknown = create("INVALID_ARGUMENT", older, false, requestId);
                unknown.isOfOldNode = true;
                yield unknown;
            }
            case INVALID_ARGUMENT -> create("INVALID_ARGUMENT", message, false, requestId);
            case UNAUTHENTICATED -> create("UNAUTHENTICATED", message, false, requestId);
            // gRPC gives this code to a reset too, although the node may have got the call (RFC 9113, 8.7).
            case PERMISSION_DENIED ->
                    message.contains("INADEQUATE_SECURITY")
                            ? create("OUTCOME_UNKNOWN", "no answer from " + node + ": " + message, true, requestId)
                            : create("PERMISSION_DENIED", message, false, requestId);
            case RESOURCE_EXHAUSTED -> create("THROTTLED", message, true, requestId);
            case DEADLINE_EXCEEDED -> create("TIMEOUT", "no answer from " + node + " in time", true, requestId);
            default -> {
                String why =
                        cause.map(Errors::describe)
                                .or(() -> message.lines().findFirst())
                                .orElse(status.getCode().name());
                yield create("OUTCOME_UNKNOWN", "no answer from " + node + ": " + why, true, requestId);
            }
        };
    }

    private static Optional<ErrorInfo> errorInfo(Status status, Metadata trailers) {
        com.google.rpc.Status details = StatusProto.fromStatusAndTrailers(status, trailers);
        return details.getDetailsList().stream()
                .filter(detail -> detail.is(ErrorInfo.class))
                .map(
                        detail -> {
                            try {
                                return detail.unpack(ErrorInfo.class);
                            } catch (InvalidProtocolBufferException damaged) {
                                return ErrorInfo.getDefaultInstance();
                            }
                        })
                .filter(info -> info.getDomain().equals("thalweg"))
                .findFirst();
    }

    private static Optional<Throwable> innermost(Throwable outer) {
        Throwable cause = outer;
        while (cause != null && cause.getCause() != null) {
            cause = cause.getCause();
        }
        return Optional.ofNullable(cause);
    }

    private static boolean neverConnected(Throwable cause) {
        return cause instanceof ConnectException
                || cause instanceof UnknownHostException
                || cause instanceof SSLHandshakeException
                // A record that fails its authentication may come at any time.
                || cause instanceof GeneralSecurityException && !(cause instanceof BadPaddingException);
    }

    private static String describe(Throwable cause) {
        String message = cause.getMessage() == null ? cause.getClass().getSimpleName() : cause.getMessage();
        // Netty puts the system call and its error number before the text.
        return message.replaceFirst("^\\w+\\(\\.\\.\\) failed with error\\(-\\d+\\): ", "");
    }
}
