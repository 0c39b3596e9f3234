/** Failed TLS handshakes: which of them the next attempt cannot mend, and what the user can do. */

/** What OpenSSL and Node.js say, and the remedy for the node at `address`. */
const REMEDIES: readonly (readonly [RegExp, (address: string, why: string) => string])[] = [
  [
    /alert (?:bad certificate|certificate \w+|unknown ca|unsupported certificate|access denied)/,
    (address, why) =>
      `${address} rejected the client certificate (${why}): specify one signed by the cluster's certificate ` +
      "authority in `tlsCertificate` and `tlsKey`, or in THALWEG_TLS_CERTIFICATE and THALWEG_TLS_KEY",
  ],
  [
    /wrong version number|packet length too long|http request/,
    (address) => `${address} does not use TLS: use http://${address}, or configure a certificate on that node`,
  ],
  [
    /certificate has expired/,
    (address) => `the certificate of ${address} has expired: renew it, or correct the clock of this machine`,
  ],
  [
    /certificate is not yet valid/,
    (address) => `the certificate of ${address} is not valid yet: correct the clock of this machine`,
  ],
  [
    /does not match certificate's altnames/,
    (address) =>
      `the certificate of ${address} does not match the host name: connect to a name that the certificate lists, or ` +
      "reissue it with this name",
  ],
  [
    /unable to (?:verify|get)|self-signed certificate|certificate signature failure/,
    (address) =>
      `the certificate of ${address} is signed by an untrusted certificate authority: specify the PEM file of that ` +
      "authority as `tlsAuthority`, or in THALWEG_TLS_AUTHORITY",
  ],
];

/** The cause and the remedy, if further attempts fail in the same way until a setting or a certificate is changed. */
export function remedyOfHandshake(address: string, why: string): string | undefined {
  for (const [pattern, remedy] of REMEDIES) {
    const found = pattern.exec(why);
    if (found !== null) return remedy(address, found[0]);
  }
  return undefined;
}
