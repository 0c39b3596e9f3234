package thalweg;

import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.UnknownHostException;
import java.util.Arrays;
import java.util.Comparator;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ThreadLocalRandom;

/** Chooses among the addresses of a host name. One name may stand for all nodes. */
final class Addresses {
    private static final int FAILURES_MAX = 1024;
    private static final long STARTED = System.nanoTime();

    /** Spreads the processes over the addresses. */
    private static final int SEED = ThreadLocalRandom.current().nextInt() | 1;

    /** When this process last left each address because of a failure. */
    private static final Map<InetSocketAddress, Long> FAILED_AT = new ConcurrentHashMap<>();

    private Addresses() {}

    /** Looks the name up, which may take seconds. Returns the address that has not failed for the longest time. */
    static Optional<InetSocketAddress> choose(String host, int port) {
        try {
            InetAddress[] found = InetAddress.getAllByName(host);
            Comparator<InetSocketAddress> byFailure = Comparator.comparingLong(one -> FAILED_AT.getOrDefault(one, 0L));
            return Arrays.stream(found)
                    .map(address -> new InetSocketAddress(address, port))
                    .min(
                            byFailure
                                    .thenComparing(one -> one.getAddress().getClass() != found[0].getClass())
                                    .thenComparingInt(one -> one.hashCode() * SEED));
        } catch (UnknownHostException unknown) {
            return Optional.empty();
        }
    }

    /** Lets later connections try the other addresses first. */
    static void avoid(InetSocketAddress address) {
        if (FAILED_AT.size() >= FAILURES_MAX) {
            FAILED_AT.clear();
        }
        FAILED_AT.put(address, System.nanoTime() - STARTED);
    }

    static String numeric(InetSocketAddress address) {
        String host = address.getAddress().getHostAddress();
        return (host.contains(":") ? "[" + host + "]" : host) + ":" + address.getPort();
    }
}
