package certrotation

import (
	"cmp"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	certificatesv1 "k8s.io/api/certificates/v1"

	"github.com/keelson-dev/keelson/internal/files"
)

// Profile describes a certificate and how to request it.
type Profile struct {
	Holder     string // "node", "agent" or "gateway", for messages and the names of requests
	CommonName string
	Signer     string
	DNSName    string // of a serving certificate; empty for a client certificate

	// Groups returns the subject's organizations for a new key. own is the holder's client certificate, or nil if it
	// enrolls.
	Groups func(key crypto.PublicKey, own *x509.Certificate) []string

	// Annotations returns those of a request to enroll with a key. It may be nil.
	Annotations func(key crypto.PublicKey) map[string]string

	// Now returns the signer's time. Nil means time.Now.
	Now func() time.Time
}

// Node returns the profiles of a kubelet's certificates. Source: Using Node Authorization, in the Kubernetes documentation.
func Node(name string) (client, serving Profile) {
	client = Profile{
		Holder: "node", CommonName: "system:node:" + name, Signer: certificatesv1.KubeAPIServerClientKubeletSignerName,
		Groups: func(crypto.PublicKey, *x509.Certificate) []string { return []string{"system:nodes"} },
	}
	serving = client
	serving.Signer, serving.DNSName = certificatesv1.KubeletServingSignerName, name // the API server verifies the name, whatever the address
	return client, serving
}

func (p *Profile) serves() bool { return p.DNSName != "" }

func (p *Profile) file() string {
	if p.serves() {
		return "server.pem"
	}
	return "client.pem"
}

// Certificate manages one certificate and its private key.
type Certificate struct {
	dir     *os.Root
	profile Profile
	own     *Certificate // the holder's client certificate, which may be this one
	log     *zap.Logger
	current atomic.Pointer[tls.Certificate] // nil: there is none yet

	obtaining   chan struct{} // held by Obtain
	renewErrors atomic.Int64
}

// Open loads the certificate in dir. A missing or corrupt file is not an error: the Certificate is then not valid until
// Obtain succeeds. own is the holder's client certificate; nil means this one. log may be nil.
func Open(dir *os.Root, p Profile, own *Certificate, log *zap.Logger) (*Certificate, error) {
	if log == nil {
		log = zap.NewNop()
	}
	if p.Now == nil {
		p.Now = time.Now
	}
	c := &Certificate{dir: dir, profile: p, log: log, obtaining: make(chan struct{}, 1)}
	c.own = cmp.Or(own, c)
	data, err := dir.ReadFile(p.file())
	if errors.Is(err, fs.ErrNotExist) {
		return c, nil
	}
	if err != nil {
		return nil, fmt.Errorf("identity: %w", err)
	}
	c.dropUsedKey(data)
	cert, err := tls.X509KeyPair(data, data)
	if err != nil {
		log.Warn("ignoring the "+p.Holder+"'s corrupt certificate; a new one is needed", zap.String("file", p.file()), zap.Error(err))
		return c, nil
	}
	if got := cert.Leaf.Subject.CommonName; got != p.CommonName {
		name := got[strings.LastIndex(got, ":")+1:]
		return nil, fmt.Errorf("identity: %s is the certificate of %q, want %q: another %s has this directory: "+
			"start it with the name %q, or remove only the subdirectory %s and join with a token under the new name",
			p.file(), got, p.CommonName, p.Holder, name, dir.Name())
	}
	c.current.Store(&cert)
	return c, nil
}

// Groups returns the organizations of the current certificate, if there is one.
func (c *Certificate) Groups() []string {
	if cert := c.current.Load(); cert != nil {
		return cert.Leaf.Subject.Organization
	}
	return nil
}

// RenewErrors returns how many renewals by Run have failed.
func (c *Certificate) RenewErrors() int64 { return c.renewErrors.Load() }

// Valid reports whether a certificate is present and has not expired.
func (c *Certificate) Valid() bool {
	cert := c.current.Load()
	return cert != nil && c.profile.Now().Before(cert.Leaf.NotAfter)
}

// Certificate returns the current certificate, or an error if there is none yet.
func (c *Certificate) Certificate() (*tls.Certificate, error) {
	if cert := c.current.Load(); cert != nil {
		return cert, nil
	}
	return nil, fmt.Errorf("identity: %s has no certificate yet", c.profile.CommonName)
}

// ForServer returns the current certificate. It has the signature of tls.Config.GetCertificate.
func (c *Certificate) ForServer(*tls.ClientHelloInfo) (*tls.Certificate, error) {
	return c.Certificate()
}

// Forget drops the current certificate, which the cluster no longer accepts. Its file stays until Obtain succeeds.
func (c *Certificate) Forget() { c.current.Store(nil) }

// backdate is how far signers backdate the start of a certificate's validity.
const backdate = 5 * time.Minute

// Lifetime returns how long a certificate was valid when it was issued.
func Lifetime(cert *x509.Certificate) time.Duration {
	total := cert.NotAfter.Sub(cert.NotBefore)
	if total > backdate {
		return total - backdate
	}
	return total
}

// renewAt returns the time at which two thirds of a certificate's lifetime have passed.
func renewAt(cert *tls.Certificate) time.Time {
	return cert.Leaf.NotAfter.Add(-Lifetime(cert.Leaf) / 3)
}

// keep saves a certificate and its key, and presents them from now on.
func (c *Certificate) keep(certPEM, keyPEM []byte) error {
	cert, err := tls.X509KeyPair(certPEM, keyPEM)
	if err != nil {
		return fmt.Errorf("identity: the issued certificate: %w", err)
	}
	if err := files.Replace(c.dir, c.profile.file(), append(append([]byte{}, certPEM...), keyPEM...), 0o600); err != nil {
		return fmt.Errorf("identity: %w", err)
	}
	c.current.Store(&cert)
	return nil
}
