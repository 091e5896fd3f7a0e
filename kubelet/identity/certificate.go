package identity

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	certificatesv1 "k8s.io/api/certificates/v1"

	"github.com/keelson-dev/keelson/internal/files"
)

// Use is the purpose of a certificate.
type Use int

// A Client certificate authenticates the kubelet to the API server. A Server certificate authenticates it to its own
// clients.
const (
	Client Use = iota
	Server
)

// file, signer and usage are those of a use.
func (u Use) file() string { return [...]string{"client.pem", "server.pem"}[u] }

func (u Use) signer() string {
	return [...]string{certificatesv1.KubeAPIServerClientKubeletSignerName, certificatesv1.KubeletServingSignerName}[u]
}

func (u Use) usage() certificatesv1.KeyUsage {
	return [...]certificatesv1.KeyUsage{certificatesv1.UsageClientAuth, certificatesv1.UsageServerAuth}[u]
}

// Certificate manages one kubelet certificate and its private key.
type Certificate struct {
	dir     *os.Root
	use     Use
	node    string
	log     *zap.Logger
	current atomic.Pointer[tls.Certificate] // nil: there is none yet
}

// Open loads the certificate in dir. A missing or corrupt file is not an error: the Certificate is then not valid until
// Obtain succeeds. The caller closes dir after the last use of the Certificate. log may be nil.
func Open(dir *os.Root, use Use, node string, log *zap.Logger) (*Certificate, error) {
	if log == nil {
		log = zap.NewNop()
	}
	c := &Certificate{dir: dir, use: use, node: node, log: log}
	data, err := dir.ReadFile(use.file())
	if errors.Is(err, fs.ErrNotExist) {
		return c, nil
	}
	if err != nil {
		return nil, fmt.Errorf("identity: %w", err)
	}
	cert, err := tls.X509KeyPair(data, data)
	if err != nil {
		log.Warn("ignoring the node's corrupt certificate; a new one is needed", zap.String("file", use.file()), zap.Error(err))
		return c, nil
	}
	if want := userPrefix + node; cert.Leaf.Subject.CommonName != want {
		return nil, fmt.Errorf("identity: %s is the certificate of %q, want %q: another node has this directory", use.file(), cert.Leaf.Subject.CommonName, want)
	}
	c.current.Store(&cert)
	return c, nil
}

// Valid reports whether a certificate is present and has not expired.
func (c *Certificate) Valid() bool {
	cert := c.current.Load()
	return cert != nil && time.Now().Before(cert.Leaf.NotAfter)
}

// Certificate returns the current certificate, or an error if there is none yet.
func (c *Certificate) Certificate() (*tls.Certificate, error) {
	if cert := c.current.Load(); cert != nil {
		return cert, nil
	}
	return nil, fmt.Errorf("identity: node %s has no certificate yet", c.node)
}

// ForServer returns the current certificate. It has the signature of tls.Config.GetCertificate.
func (c *Certificate) ForServer(*tls.ClientHelloInfo) (*tls.Certificate, error) {
	return c.Certificate()
}

// renewAt is when a certificate is to be renewed: when two thirds of its time are over.
func renewAt(cert *tls.Certificate) time.Time {
	return cert.Leaf.NotBefore.Add(cert.Leaf.NotAfter.Sub(cert.Leaf.NotBefore) * 2 / 3)
}

// keep writes certificate and key, and shows them from now on.
func (c *Certificate) keep(certPEM, keyPEM []byte) error {
	cert, err := tls.X509KeyPair(certPEM, keyPEM)
	if err != nil {
		return fmt.Errorf("identity: the cluster's answer: %w", err)
	}
	if err := files.Replace(c.dir, c.use.file(), append(append([]byte{}, certPEM...), keyPEM...), 0o600); err != nil {
		return fmt.Errorf("identity: %w", err)
	}
	c.current.Store(&cert)
	return nil
}
