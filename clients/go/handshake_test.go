package thalweg_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"math/big"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"thalweg"
)

// Each node has a certificate that is its own authority.
func TestTheRemedyForAFailedHandshakeIsNamed(t *testing.T) {
	t.Parallel()
	here, now := []net.IP{net.IPv4(127, 0, 0, 1)}, time.Now()
	cases := map[string]struct {
		certificate x509.Certificate
		demand      tls.ClientAuthType
	}{
		"has expired":                     {certificate: x509.Certificate{IPAddresses: here, NotAfter: now.Add(-time.Hour)}},
		"does not match the host name":    {certificate: x509.Certificate{DNSNames: []string{"node-1"}, NotAfter: now.Add(time.Hour)}},
		"rejected the client certificate": {certificate: x509.Certificate{IPAddresses: here, NotAfter: now.Add(time.Hour)}, demand: tls.RequireAnyClientCert},
	}
	for words, node := range cases {
		node.certificate.SerialNumber, node.certificate.NotBefore = big.NewInt(1), now.Add(-2*time.Hour)
		node.certificate.IsCA, node.certificate.BasicConstraintsValid = true, true
		key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
		if err != nil {
			t.Fatal(err)
		}
		made, err := x509.CreateCertificate(rand.Reader, &node.certificate, &node.certificate, key.Public(), key)
		if err != nil {
			t.Fatal(err)
		}
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		server := grpc.NewServer(grpc.Creds(credentials.NewTLS(&tls.Config{
			Certificates: []tls.Certificate{{Certificate: [][]byte{made}, PrivateKey: key}}, ClientAuth: node.demand,
		})))
		go func() { _ = server.Serve(listener) }()
		t.Cleanup(server.Stop)
		authority := filepath.Join(t.TempDir(), "authority.pem")
		write(t, authority, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: made})))
		checkHandshake(t, &thalweg.Cluster{Endpoints: []string{listener.Addr().String()}, TLSAuthority: authority}, words)
	}
	plain := open(t).Endpoints[0]
	checkHandshake(t, &thalweg.Cluster{Endpoints: []string{"https://" + plain}}, "does not use TLS: use http://"+plain)
}

func checkHandshake(t *testing.T, cluster *thalweg.Cluster, words string) {
	t.Helper()
	began := time.Now()
	_, err := thalweg.Streams{Cluster: cluster, Timeout: patience}.List(limited(t))
	// A node may refuse the certificate when the call is on its way, so that is perhaps applied.
	if !errors.Is(err, thalweg.ErrUnavailable) || !strings.Contains(err.Error(), words) {
		t.Errorf("%v: expected %q", err, words)
	}
	if time.Since(began) > patience/3 {
		t.Error(time.Since(began))
	}
}
