package thalweg

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"hash/maphash"
	"log/slog"
	"os"
	"slices"
	"strings"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
)

// Cluster tells where a cluster is, and what it needs to see. Fields that are not set come from the environment, with
// the variables of the `thalweg` command. No connection is made before it is used.
type Cluster struct {
	// Endpoints are `host:port` or `https://host:port` of one or more nodes. If one fails, another is used. Default:
	// THALWEG_ENDPOINT, or else 127.0.0.1:4567.
	Endpoints []string
	// AccessKey is the key to show. Default: the one in CredentialsFile.
	AccessKey AccessKey
	// CredentialsFile contains the access key. Default: THALWEG_CREDENTIALS, or else the key is in AWS_ACCESS_KEY_ID and
	// AWS_SECRET_ACCESS_KEY.
	CredentialsFile string
	// TokenFile contains an OpenID Connect token, which is exchanged for a session of a role, in place of an access key.
	// Each renewal reads the file again. Default: THALWEG_TOKEN_FILE.
	TokenFile string
	// Role is the name of that role. Default: THALWEG_ROLE, or else the only role that trusts the token.
	Role string
	// TLSAuthority is a PEM file with the authorities whose certificates are trusted. With it, endpoints without
	// `http://` mean TLS. Default: THALWEG_TLS_AUTHORITY, or else the authorities of this machine.
	TLSAuthority string
	// TLSCertificate and TLSKey are PEM files with the certificate to show to nodes that demand one, and its private key.
	// Default: THALWEG_TLS_CERTIFICATE and THALWEG_TLS_KEY.
	TLSCertificate, TLSKey string
	// Logger gets a warning when a connection breaks or a handler of a queue fails, and a line when a worker waits for a
	// shard. Default: slog.Default().
	Logger *slog.Logger
	// Zone is the zone of this process, whose nodes it prefers. Default: THALWEG_ZONE.
	Zone string
	// Compression is that of records on the network: "auto", "gzip" or "none". Default: THALWEG_COMPRESSION, or else
	// "auto", which compresses unless the node is on this machine or in this zone.
	Compression string
}

// nodes is a cluster whose settings were read and checked.
type nodes struct {
	addresses []string
	key       *AccessKey
	role      *role
	transport credentials.TransportCredentials
	// The files of `transport`; nil without TLS.
	tls *tlsFiles
	log *slog.Logger

	zone, compression string
}

// tlsFiles are the paths of PEM files. They may be empty.
type tlsFiles struct{ authority, certificate, key string }

// All calls of a process that need one node start with the same: it knows what earlier calls have changed.
var processSeed = maphash.MakeSeed()

// open reads the settings and files. A nil cluster is the one that the environment names.
func (c *Cluster) open() (*nodes, error) {
	if c == nil {
		c = &Cluster{}
	}
	found := &nodes{log: c.Logger, transport: insecure.NewCredentials()}
	if found.log == nil {
		found.log = slog.Default()
	}

	found.zone = strings.TrimSpace(orVariable(c.Zone, "THALWEG_ZONE"))
	found.compression = cmp.Or(strings.TrimSpace(orVariable(c.Compression, "THALWEG_COMPRESSION")), "auto")
	if strings.ContainsFunc(found.zone, func(one rune) bool { return one < ' ' || one > '~' }) {
		return nil, invalid("the zone %q is not printable ASCII: use the `zone` of a node", found.zone)
	}
	if !slices.Contains([]string{"auto", "gzip", "none"}, found.compression) {
		return nil, invalid("the compression is %q: expected auto, gzip or none", found.compression)
	}

	given := c.Endpoints
	if len(given) == 0 {
		given = []string{os.Getenv("THALWEG_ENDPOINT")}
	}
	endpoints, err := parseEndpoints(given)
	switch {
	case err != nil:
		return nil, err
	case len(endpoints) == 0 && len(c.Endpoints) > 0:
		return nil, invalid("`Endpoints` is empty: specify at least one host:port")
	case len(endpoints) == 0:
		endpoints = []endpoint{{address: defaultEndpoint}}
	}
	hasHTTP, hasHTTPS := false, false
	for _, one := range endpoints {
		found.addresses = append(found.addresses, one.address)
		hasHTTP = hasHTTP || one.scheme == "http"
		hasHTTPS = hasHTTPS || one.scheme == "https"
	}
	slices.SortFunc(found.addresses, func(a, b string) int {
		return cmp.Compare(maphash.String(processSeed, a), maphash.String(processSeed, b))
	})

	if found.role, err = c.findRole(found.addresses); err == nil && found.role == nil {
		found.key, err = c.accessKey()
	}
	if err != nil {
		return nil, err
	}
	authority := orVariable(c.TLSAuthority, "THALWEG_TLS_AUTHORITY")
	if hasHTTP && hasHTTPS {
		return nil, invalid("`Endpoints` mixes http:// and https://: use the same scheme for all nodes")
	}
	if hasHTTPS || authority != "" && !hasHTTP {
		certificate := orVariable(c.TLSCertificate, "THALWEG_TLS_CERTIFICATE")
		found.tls = &tlsFiles{authority, certificate, orVariable(c.TLSKey, "THALWEG_TLS_KEY")}
		if found.transport, err = found.tls.read(); err != nil {
			return nil, err
		}
	}
	return found, nil
}

func (c *Cluster) accessKey() (*AccessKey, error) {
	switch {
	case c.AccessKey != AccessKey{}:
		if c.AccessKey.ID == "" || c.AccessKey.Secret == "" {
			return nil, invalid("`AccessKey` needs both `ID` and `Secret`")
		}
		return &c.AccessKey, nil
	case c.CredentialsFile != "":
		return readAccessKey(c.CredentialsFile)
	default:
		return findAccessKey(os.Getenv)
	}
}

func (f *tlsFiles) read() (credentials.TransportCredentials, error) {
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if f.authority != "" {
		content, err := os.ReadFile(f.authority)
		if err != nil {
			return nil, invalid("cannot read the TLS authority: %w", err)
		}
		config.RootCAs = x509.NewCertPool()
		if !config.RootCAs.AppendCertsFromPEM(content) {
			return nil, invalid("%s contains no PEM certificate: expected a line `-----BEGIN CERTIFICATE-----`", f.authority)
		}
	}
	if (f.certificate == "") != (f.key == "") {
		return nil, invalid("`TLSCertificate` and `TLSKey` must be set together: specify both files or neither")
	}
	if f.certificate != "" {
		pair, err := tls.LoadX509KeyPair(f.certificate, f.key)
		if err != nil {
			return nil, invalid("cannot use %s with %s: %w", f.certificate, f.key, err)
		}
		config.Certificates = []tls.Certificate{pair}
	}
	return credentials.NewTLS(config), nil
}

func orVariable(given, variable string) string {
	if given != "" {
		return given
	}
	return os.Getenv(variable)
}
