package thalweg;

import io.grpc.ChannelCredentials;
import io.grpc.InsecureChannelCredentials;
import io.grpc.ManagedChannel;
import io.grpc.netty.shaded.io.grpc.netty.NettyChannelBuilder;
import io.grpc.netty.shaded.io.netty.channel.ChannelOption;
import io.grpc.stub.MetadataUtils;
import java.net.InetSocketAddress;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.TimeUnit;
import java.util.function.Supplier;
import java.util.stream.Collectors;

/**
 * Where a cluster is, and what a client shows to it.
 *
 * <p>Everything that is not set comes from the environment, with the variables of the {@code thalweg} command.
 */
public final class Cluster {
    /** How long one attempt to connect may take. */
    private static final Duration CONNECT_TIMEOUT = Duration.ofSeconds(5);

    /** How long a node may take to accept a call, with the time to connect. */
    static final Duration ACCEPT_TIMEOUT = Duration.ofSeconds(10);

    /** A record may have 10 MiB, and comes with its key. */
    private static final int RESPONSE_BYTES_MAX = 16 << 20;

    private static final int KEEP_ALIVE_SECONDS = 10;

    final Traffic traffic;

    private final List<Endpoint> endpoints;
    private final Supplier<ChannelCredentials> transports;
    private volatile ChannelCredentials transport;
    private final Optional<Signer> signer;
    private final Optional<Role> role;

    /**
     * @param transports reads the TLS files, if there are any
     */
    private Cluster(
            List<Endpoint> endpoints,
            Supplier<ChannelCredentials> transports,
            Optional<AccessKey> key,
            Optional<Role> role,
            Traffic traffic) {
        GrpcProviders.register();
        this.endpoints = endpoints;
        this.transports = transports;
        this.transport = transports.get();
        this.signer = key.map(Signer::new);
        this.role = role;
        this.traffic = traffic;
    }

    /**
     * The cluster that the environment names, or a local one without this.
     *
     * @return the cluster; no node is called yet
     */
    public static Cluster fromEnvironment() {
        return builder().build();
    }

    /**
     * A cluster with other settings.
     *
     * @return a builder
     */
    public static Builder builder() {
        return new Builder(System.getenv());
    }

    /** The nodes in random order, so that clients spread over them. */
    List<Endpoint> shuffled() {
        List<Endpoint> shuffled = new ArrayList<>(endpoints);
        Collections.shuffle(shuffled);
        return shuffled;
    }

    /** For calls that appear in no statistics. */
    ManagedChannel connect(Endpoint node) {
        return connect(node, new Monitor("client"));
    }

    ManagedChannel connect(Endpoint node, Monitor monitor) {
        return connect(node, monitor, false);
    }

    /** Callbacks of calls run in the thread that reads from the connection: they must not block. */
    ManagedChannel connect(Endpoint node, Monitor monitor, boolean mayRedirect) {
        String host = node.host().replaceAll("[\\[\\]]", "");
        Optional<InetSocketAddress> address = Addresses.choose(host, node.port());
        NettyChannelBuilder builder =
                builder(address.orElseGet(() -> InetSocketAddress.createUnresolved(host, node.port())))
                        .directExecutor()
                        .disableRetry()
                        .compressorRegistry(Gzip.registry())
                        .maxInboundMessageSize(RESPONSE_BYTES_MAX)
                        .withOption(ChannelOption.CONNECT_TIMEOUT_MILLIS, (int) CONNECT_TIMEOUT.toMillis())
                        // Finds a connection whose other end is gone, if that node sends no heartbeats.
                        .keepAliveTime(KEEP_ALIVE_SECONDS, TimeUnit.SECONDS)
                        .keepAliveTimeout(KEEP_ALIVE_SECONDS, TimeUnit.SECONDS)
                        .proxyDetector(target -> null)
                        .userAgent("thalweg-java");
        if (address.isEmpty()) {
            return builder.intercept(new UnknownHost()).build();
        }
        NodeWatch watch = new NodeWatch(node, address.get(), monitor);
        builder.intercept(watch, MetadataUtils.newAttachHeadersInterceptor(traffic.headers(node, mayRedirect)));
        signer.ifPresent(builder::intercept);
        role.ifPresent(one -> builder.intercept(one.interceptor(this, node)));
        return watch.watching(builder.build());
    }

    /** Certificates are renewed on disk. While their files cannot be used, the earlier ones serve. */
    private NettyChannelBuilder builder(InetSocketAddress address) {
        try {
            ChannelCredentials renewed = transports.get();
            NettyChannelBuilder builder = NettyChannelBuilder.forAddress(address, renewed);
            transport = renewed;
            return builder;
        } catch (IllegalArgumentException unusable) {
            return NettyChannelBuilder.forAddress(address, transport);
        }
    }

    /** Names the nodes, and no secret. */
    @Override
    public String toString() {
        return endpoints.stream().map(Endpoint::toString).collect(Collectors.joining(", "));
    }

    /** Settings of a {@link Cluster}. */
    public static final class Builder {
        private final Map<String, String> environment;
        private Optional<String> endpoints = Optional.empty();
        private Optional<AccessKey> credentials = Optional.empty();
        private Optional<String> role = Optional.empty();
        private Optional<Path> tokenFile = Optional.empty();
        private Optional<Path> tlsAuthority;
        private Optional<Path> tlsCertificate;
        private Optional<Path> tlsKey;
        private String zone;
        private String compression;

        Builder(Map<String, String> environment) {
            this.environment = environment;
            this.tlsAuthority = variable("THALWEG_TLS_AUTHORITY").map(Path::of);
            this.tlsCertificate = variable("THALWEG_TLS_CERTIFICATE").map(Path::of);
            this.tlsKey = variable("THALWEG_TLS_KEY").map(Path::of);
            this.zone = variable("THALWEG_ZONE").orElse("");
            this.compression = variable("THALWEG_COMPRESSION").orElse("auto");
        }

        /**
         * One or more nodes. If one fails, the next one is used.
         *
         * @param endpoints {@code host:port} or {@code https://host:port}, each by itself or several separated by
         *     commas; by default those in THALWEG_ENDPOINT, or else 127.0.0.1:4567
         * @return this builder
         */
        public Builder endpoints(String... endpoints) {
            this.endpoints = Optional.of(String.join(",", endpoints));
            return this;
        }

        /**
         * The access key.
         *
         * @param key by default that in the file that THALWEG_CREDENTIALS names, or else in AWS_ACCESS_KEY_ID and
         *     AWS_SECRET_ACCESS_KEY
         * @return this builder
         */
        public Builder credentials(AccessKey key) {
            this.credentials = Optional.of(key);
            return this;
        }

        /**
         * The access key in a file.
         *
         * @param file with the lines of an AWS profile, or the JSON of {@code thalweg admin access-key create}
         * @return this builder
         */
        public Builder credentials(Path file) {
            return credentials(AccessKey.fromFile(file));
        }

        /**
         * In place of an access key, an OpenID Connect token, which is exchanged for a session of a role.
         *
         * @param file is read again for each renewal; by default that in THALWEG_TOKEN_FILE
         * @return this builder
         */
        public Builder tokenFile(Path file) {
            this.tokenFile = Optional.of(file);
            return this;
        }

        /**
         * The role for which the {@link #tokenFile token} is exchanged.
         *
         * @param name by default that in THALWEG_ROLE, or else the only role that trusts the token
         * @return this builder
         */
        public Builder role(String name) {
            this.role = Optional.of(name);
            return this;
        }

        /**
         * The authorities whose certificates are trusted. With it, an endpoint without {@code http://} means TLS.
         *
         * @param pem PEM file; by default that in THALWEG_TLS_AUTHORITY, or else the trust store of Java
         * @return this builder
         */
        public Builder tlsAuthority(Path pem) {
            this.tlsAuthority = Optional.of(pem);
            return this;
        }

        /**
         * The certificate to show to nodes that demand one.
         *
         * @param certificate PEM file; by default that in THALWEG_TLS_CERTIFICATE
         * @param key PEM file with its private key; by default that in THALWEG_TLS_KEY
         * @return this builder
         */
        public Builder tlsCertificate(Path certificate, Path key) {
            this.tlsCertificate = Optional.of(certificate);
            this.tlsKey = Optional.of(key);
            return this;
        }

        /**
         * The zone of this process, whose nodes it prefers.
         *
         * @param zone by default that in THALWEG_ZONE
         * @return this builder
         */
        public Builder zone(String zone) {
            this.zone = zone.strip();
            return this;
        }

        /**
         * The compression of records on the network.
         *
         * @param compression {@code auto}, {@code gzip} or {@code none}; by default that in THALWEG_COMPRESSION, or
         *     else {@code auto}, which compresses unless the node is on this machine or in this zone
         * @return this builder
         */
        public Builder compression(String compression) {
            this.compression = compression;
            return this;
        }

        /**
         * Reads the files; calls no node. Each new connection reads the TLS files again.
         *
         * @return the cluster
         * @throws IllegalArgumentException if a setting is wrong
         */
        public Cluster build() {
            List<Endpoint> nodes = parse(endpoints.or(() -> variable("THALWEG_ENDPOINT")).orElse(Endpoint.DEFAULT));
            if (tlsCertificate.isPresent() != tlsKey.isPresent()) {
                throw new IllegalArgumentException(
                        "the TLS certificate and its private key must be set together: specify both files or neither");
            }
            boolean isTls = nodes.stream().anyMatch(node -> node.scheme().equals("https"));
            boolean isClear = nodes.stream().anyMatch(node -> node.scheme().equals("http"));
            if (isTls && isClear) {
                throw new IllegalArgumentException(
                        "the endpoints mix http:// and https://: use the same scheme for all nodes");
            }
            Optional<Path> authority = tlsAuthority;
            Optional<Path> certificate = tlsCertificate;
            Optional<Path> key = tlsKey;
            Supplier<ChannelCredentials> transports =
                    isTls || (authority.isPresent() && !isClear)
                            ? () -> Tls.credentials(authority, certificate, key)
                            : InsecureChannelCredentials::create;
            Optional<Role> found = findRole();
            Optional<AccessKey> accessKey =
                    found.isPresent() ? Optional.empty() : credentials.or(() -> AccessKey.fromEnvironment(environment));
            return new Cluster(nodes, transports, accessKey, found, new Traffic(zone, compression));
        }

        private Optional<Role> findRole() {
            boolean isGiven = role.isPresent() || tokenFile.isPresent();
            if (credentials.isPresent() && isGiven) {
                throw new IllegalArgumentException(
                        "`credentials` cannot be used with `role` or `tokenFile`: specify a key or a token");
            }
            if (credentials.isPresent() || (!isGiven && variable("THALWEG_CREDENTIALS").isPresent())) {
                return Optional.empty();
            }
            String name = role.or(() -> variable("THALWEG_ROLE")).orElse("");
            Optional<Path> file = tokenFile.or(() -> variable("THALWEG_TOKEN_FILE").map(Path::of));
            if (file.isEmpty() && !name.isEmpty()) {
                throw new IllegalArgumentException(
                        "the role `" + name + "` needs a token: set `tokenFile` or THALWEG_TOKEN_FILE");
            }
            return file.map(path -> new Role(name, path));
        }

        private static List<Endpoint> parse(String list) {
            List<Endpoint> nodes =
                    Arrays.stream(list.split(",")).filter(text -> !text.isBlank()).map(Endpoint::parse).toList();
            if (nodes.isEmpty()) {
                throw new IllegalArgumentException("`endpoints` is empty: specify at least one host:port");
            }
            return nodes;
        }

        private Optional<String> variable(String name) {
            return Optional.ofNullable(environment.get(name)).map(String::strip).filter(text -> !text.isEmpty());
        }
    }
}
