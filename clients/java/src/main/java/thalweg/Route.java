package thalweg;

import io.grpc.ManagedChannel;
import java.time.Duration;
import java.util.Optional;

/**
 * Moves the long calls of one producer, worker or reader to its zone, and decides whether they compress requests.
 *
 * <p>Holds: neither makes a call fail that would have succeeded without it.
 */
final class Route {
    /** How long to stay with the endpoints after the node in the zone has failed. */
    private static final Duration REDIRECT_PAUSE = Duration.ofSeconds(10);

    /** How long to send plain requests after a node of an earlier release has refused compressed ones. */
    private static final Duration COMPRESSION_PAUSE = Duration.ofMinutes(10);

    private final Cluster cluster;
    private Optional<Endpoint> redirect = Optional.empty();
    private long redirectsFrom = System.nanoTime();
    private long compressesFrom = System.nanoTime();
    private boolean mayRedirect;
    private boolean compresses;

    /** The endpoint that has redirected. It follows a failure, because the next endpoint may be the failed node. */
    private Optional<Endpoint> origin = Optional.empty();

    private Endpoint connected;

    Route(Cluster cluster) {
        this.cluster = cluster;
    }

    /** This endpoint, or the node that the previous call was redirected to. */
    Endpoint node(Endpoint endpoint) {
        return redirect.or(() -> origin).orElse(endpoint);
    }

    ManagedChannel connect(Endpoint node, Monitor monitor) {
        connected = node;
        origin = origin.filter(unused -> redirect.isPresent());
        mayRedirect = cluster.traffic.hasZone() && redirect.isEmpty() && System.nanoTime() - redirectsFrom >= 0;
        return cluster.connect(node, monitor, mayRedirect);
    }

    /** Decides whether the next call of a producer compresses. */
    boolean beginCompressing(Endpoint node) {
        compresses = cluster.traffic.compressesRequests(node) && System.nanoTime() - compressesFrom >= 0;
        return compresses;
    }

    /** The error to handle; empty if the node has read nothing, and the next call follows at once. */
    Optional<ThalwegException> failure(ThalwegException error, boolean wasAccepted) {
        Optional<Endpoint> redirected = redirect;
        redirect = Optional.empty();
        if (wasAccepted) {
            return Optional.of(error);
        }
        if (compresses && error.isOfOldNode) {
            compressesFrom = System.nanoTime() + COMPRESSION_PAUSE.toNanos();
            return Optional.empty();
        }
        if (redirected.isPresent()) {
            return unusable(redirected.get().toString(), error);
        }
        if (!mayRedirect || error.redirect.isEmpty()) {
            return Optional.of(error);
        }
        try {
            redirect = Optional.of(Endpoint.parse(error.redirect));
            origin = Optional.of(connected);
            return Optional.empty();
        } catch (IllegalArgumentException invalid) {
            return unusable(error.redirect, invalid);
        }
    }

    private Optional<ThalwegException> unusable(String address, Exception cause) {
        redirectsFrom = System.nanoTime() + REDIRECT_PAUSE.toNanos();
        String message = "cannot use " + address + ", the node in this zone: " + cause.getMessage();
        return Optional.of(Errors.local("UNAVAILABLE", message));
    }
}
