package thalweg;

import io.grpc.ChannelCredentials;
import io.grpc.TlsChannelCredentials;
import io.grpc.netty.shaded.io.netty.handler.ssl.NotSslRecordException;
import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.cert.CertPathBuilderException;
import java.security.cert.CertPathValidatorException;
import java.security.cert.CertificateException;
import java.security.cert.CertificateExpiredException;
import java.security.cert.CertificateNotYetValidException;
import java.util.Optional;
import javax.net.ssl.SSLException;

/** Reads the PEM files of a cluster with TLS, and tells why a handshake has failed. */
final class Tls {
    private Tls() {}

    static ChannelCredentials credentials(Optional<Path> authority, Optional<Path> certificate, Optional<Path> key) {
        TlsChannelCredentials.Builder builder = TlsChannelCredentials.newBuilder();
        try {
            if (authority.isPresent()) {
                builder.trustManager(pem(authority.get()));
            }
            if (certificate.isPresent() && key.isPresent()) {
                builder.keyManager(pem(certificate.get()), privateKey(key.get()));
            }
        } catch (IOException error) {
            throw new IllegalArgumentException("cannot read a PEM file: " + error, error);
        }
        return builder.build();
    }

    /**
     * Why a handshake cannot succeed before a setting or a certificate is changed, with the remedy.
     *
     * @param cause the innermost exception of the handshake
     * @return nothing for another cause
     */
    static Optional<String> fault(Throwable cause, String node) {
        if (cause instanceof NotSslRecordException) {
            return Optional.of(
                    "cannot connect to " + node + ": the node does not use TLS: begin the endpoint with http://");
        }
        String certificate = "the certificate of " + node;
        if (cause instanceof CertificateExpiredException) {
            return Optional.of(certificate + " has expired: renew it, or correct the clock of this machine");
        }
        if (cause instanceof CertificateNotYetValidException) {
            return Optional.of(certificate + " is not valid yet: correct the clock of this machine");
        }
        if (cause instanceof CertPathBuilderException || cause instanceof CertPathValidatorException) {
            return Optional.of(
                    certificate
                            + " is signed by an untrusted certificate authority: specify the PEM file of that "
                            + "authority (`tlsAuthority`, THALWEG_TLS_AUTHORITY)");
        }
        if (cause instanceof CertificateException) {
            return Optional.of(
                    ("%s does not match the host name: connect to a name that the certificate lists, or reissue it "
                            + "with this name (%s)")
                            .formatted(certificate, cause.getMessage()));
        }
        boolean isRefused = cause instanceof SSLException && String.valueOf(cause.getMessage()).contains("ALERT");
        return Optional.of(
                        "%s rejected the client certificate: specify one signed by the cluster's certificate "
                                + "authority (`tlsCertificate`, or THALWEG_TLS_CERTIFICATE and THALWEG_TLS_KEY): %s")
                .filter(form -> isRefused)
                .map(form -> form.formatted(node, cause.getMessage()));
    }

    private static InputStream pem(Path path) throws IOException {
        byte[] content = Files.readAllBytes(path);
        if (!text(content).contains("-----BEGIN")) {
            throw new IllegalArgumentException(path + " is not a PEM file: expected a line `-----BEGIN ...`");
        }
        return new ByteArrayInputStream(content);
    }

    /** Java reads keys in the form PKCS #8 only. */
    private static InputStream privateKey(Path path) throws IOException {
        InputStream pem = pem(path);
        if (!text(Files.readAllBytes(path)).contains("-----BEGIN PRIVATE KEY-----")) {
            throw new IllegalArgumentException(
                    path + " contains no unencrypted PKCS #8 private key: convert it with `openssl pkcs8 -topk8 "
                            + "-nocrypt -in " + path.getFileName() + " -out key.pem`");
        }
        return pem;
    }

    private static String text(byte[] content) {
        return new String(content, StandardCharsets.ISO_8859_1);
    }
}
