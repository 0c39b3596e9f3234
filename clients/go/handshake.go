package thalweg

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"regexp"
	"sync/atomic"

	"google.golang.org/grpc/credentials"
)

// handshakeWatch notes why a TLS handshake has failed, if the next one will fail too.
type handshakeWatch struct {
	credentials.TransportCredentials
	address string
	remedy  *atomic.Pointer[string]
}

func (w handshakeWatch) ClientHandshake(ctx context.Context, authority string, conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	made, info, err := w.TransportCredentials.ClientHandshake(ctx, authority, conn)
	if remedy := remedyOfHandshake(w.address, err); remedy != "" {
		w.remedy.Store(&remedy)
	}
	return made, info, err
}

func (w handshakeWatch) Clone() credentials.TransportCredentials {
	w.TransportCredentials = w.TransportCredentials.Clone()
	return w
}

// remedyOfHandshake returns the cause and the remedy, if further attempts fail in the same way until a setting or a
// certificate is changed; otherwise an empty text.
func remedyOfHandshake(address string, err error) string {
	var (
		authority x509.UnknownAuthorityError
		invalid   x509.CertificateInvalidError
		name      x509.HostnameError
		record    tls.RecordHeaderError
	)
	switch {
	case err == nil:
		return ""
	case errors.As(err, &authority):
		return "the certificate of " + address + " is signed by an untrusted certificate authority: specify the PEM file of " +
			"that authority as `TLSAuthority`, or in THALWEG_TLS_AUTHORITY"
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired:
		return "the certificate of " + address + " has expired, or is not valid yet: renew it, or correct the clock of this machine"
	case errors.As(err, &invalid):
		return "the certificate of " + address + " is not valid (" + invalid.Error() + "): issue a new certificate"
	case errors.As(err, &name):
		return "the certificate of " + address + " does not match the host name: connect to a name that the certificate lists, " +
			"or reissue it with this name"
	case errors.As(err, &record):
		return address + " does not use TLS: use http://" + address + ", or configure a certificate on that node"
	}
	return remedyOfAlert(address, err.Error())
}

// certificateAlert matches what a node says that refuses the certificate of this side, or demands one. It may come after
// the handshake.
var certificateAlert = regexp.MustCompile(`remote error: tls: ([^"]*certificate[^"]*|access denied)`)

func remedyOfAlert(address, message string) string {
	found := certificateAlert.FindStringSubmatch(message)
	if found == nil {
		return ""
	}
	return address + " rejected the client certificate (" + found[1] + "): specify one signed by the cluster's " +
		"certificate authority in `TLSCertificate` and `TLSKey`, or in THALWEG_TLS_CERTIFICATE and THALWEG_TLS_KEY"
}
