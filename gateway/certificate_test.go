package gateway_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/keelson-dev/keelson/gateway"
)

// keyPair is a certificate and its key in PEM.
type keyPair struct{ cert, key string }

func newKeyPair(t *testing.T, name string, validity time.Duration) keyPair {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(t, err)
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: name}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(validity),
	}
	cert, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	require.NoError(t, err)
	keyData, err := x509.MarshalPKCS8PrivateKey(key)
	require.NoError(t, err)
	return keyPair{
		cert: string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert})),
		key:  string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyData})),
	}
}

func (p keyPair) write(t *testing.T, dir string) (certFile, keyFile string) {
	certFile, keyFile = filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem")
	require.NoError(t, errors.Join(os.WriteFile(certFile, []byte(p.cert), 0o600), os.WriteFile(keyFile, []byte(p.key), 0o600)))
	return certFile, keyFile
}

// certificateName returns the common name of the certificate at port 443, or the error.
func (s *runningServer) certificateName() string {
	raw, err := s.dial(s.t.Context(), "tcp", "web:443")
	require.NoError(s.t, err)
	conn := tls.Client(raw, &tls.Config{ServerName: "web", InsecureSkipVerify: true})
	defer conn.Close()
	if err := conn.HandshakeContext(s.t.Context()); err != nil {
		return err.Error()
	}
	return conn.ConnectionState().PeerCertificates[0].Subject.CommonName
}

func TestCertificateFilesAreReloaded(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		core, logs := observer.New(zap.ErrorLevel)
		dir, first, second := t.TempDir(), newKeyPair(t, "first", time.Hour), newKeyPair(t, "second", 2*time.Minute)
		cfg := gateway.ServerConfig{Address: ":443", Config: gateway.Config{Logger: zap.New(core)}}
		cfg.CertFile, cfg.KeyFile = first.write(t, dir)
		server := runServer(t, s.Client(), gateway.Define(apps, routeToWeb), cfg)
		requireKept := func(cause string) {
			t.Helper()
			s.Advance(5 * time.Second)
			require.Equal(t, "first", server.certificateName())
			entries := logs.TakeAll()
			require.Len(t, entries, 1)
			require.Contains(t, entries[0].ContextMap()["error"], cause)
		}
		for cause, pair := range map[string]keyPair{
			"does not match":       {cert: second.cert, key: first.key},
			"is empty":             {key: second.key},
			"incomplete PEM block": {cert: second.cert + first.cert[:100], key: second.key},
			"in key input":         {cert: second.cert, key: second.key[:100]},
			"valid only from":      newKeyPair(t, "expired", -time.Minute),
		} {
			pair.write(t, dir)
			requireKept(cause)
		}
		require.NoError(t, os.Remove(cfg.KeyFile))
		requireKept("key.pem")

		t.Log("a pair that is replaced file by file is no error")
		keyPair{cert: second.cert, key: first.key}.write(t, dir)
		s.Advance(900 * time.Millisecond)
		second.write(t, dir)
		s.Advance(3 * time.Second)
		require.Equal(t, "second", server.certificateName())
		require.Empty(t, logs.All())

		s.Advance(2 * time.Minute)
		require.Equal(t, 1, logs.FilterMessageSnippet("has expired").Len())
	})
}

func TestAFailureToGetACertificateIsLogged(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		core, logs := observer.New(zap.WarnLevel)
		get := func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return nil, errors.New("rate limit") }
		cfg := gateway.ServerConfig{Address: ":443", TLS: &tls.Config{GetCertificate: get}, Config: gateway.Config{Logger: zap.New(core)}}
		server := runServer(t, s.Client(), gateway.Define(apps, routeToWeb), cfg)
		for range 11 {
			require.Contains(t, server.certificateName(), "remote error")
		}
		require.Len(t, logs.All(), 10)
		require.Equal(t, map[string]any{"host": "web", "error": "rate limit"}, logs.All()[0].ContextMap())
	})
}

func TestCertificateFilesAreFollowedThroughLinks(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		dir := t.TempDir()
		publish := func(name string) { // as the kubelet updates a Secret
			version := t.TempDir()
			newKeyPair(t, name, time.Hour).write(t, version)
			require.NoError(t, os.Symlink(version, filepath.Join(dir, "next")))
			require.NoError(t, os.Rename(filepath.Join(dir, "next"), filepath.Join(dir, "data")))
		}
		publish("first")
		cfg := gateway.ServerConfig{Address: ":443", CertFile: filepath.Join(dir, "cert.pem"), KeyFile: filepath.Join(dir, "key.pem")}
		require.NoError(t, os.Symlink("data/cert.pem", cfg.CertFile))
		require.NoError(t, os.Symlink("data/key.pem", cfg.KeyFile))
		server := runServer(t, s.Client(), gateway.Define(apps, routeToWeb), cfg)
		for _, name := range []string{"second", "third"} {
			publish(name)
			s.Advance(3 * time.Second)
			require.Equal(t, name, server.certificateName())
		}
	})
}
