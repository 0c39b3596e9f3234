package thalweg;

import io.grpc.Metadata;

/** The settings that reduce the traffic between zones. */
record Traffic(String zone, String compression) {
    Traffic {
        if (!zone.matches("[ -~]*")) {
            throw new IllegalArgumentException(
                    "the zone `" + zone + "` is not printable ASCII: use the `zone` of a node");
        }
        if (!compression.matches("auto|gzip|none")) {
            throw new IllegalArgumentException("the compression is `" + compression + "`: expected auto, gzip or none");
        }
    }

    boolean hasZone() {
        return !zone.isEmpty();
    }

    boolean compressesRequests(Endpoint node) {
        return compresses(node) && (compression.equals("gzip") || !hasZone());
    }

    /** The headers of all calls to this node. */
    Metadata headers(Endpoint node, boolean mayRedirect) {
        Metadata headers = new Metadata();
        if (hasZone()) {
            headers.put(key("thalweg-zone"), zone);
        }
        if (mayRedirect) {
            headers.put(key("thalweg-redirect"), "1");
        }
        if (compresses(node)) {
            headers.put(key("thalweg-compression"), compression);
        }
        return headers;
    }

    private boolean compresses(Endpoint node) {
        boolean isLoopback = node.host().matches("localhost|127[0-9.]+|\\[::1]");
        return compression.equals("gzip") || (compression.equals("auto") && !isLoopback);
    }

    private static Metadata.Key<String> key(String name) {
        return Metadata.Key.of(name, Metadata.ASCII_STRING_MARSHALLER);
    }
}
