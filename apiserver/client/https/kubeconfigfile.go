package https

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"reflect"
	"slices"
	"sync/atomic"
	"time"
)

const rereadKubeconfigAfter = 2 * time.Second

// kubeconfigFile follows the credentials and the CAs in a kubeconfig. Requests trigger the reads of the file, so it needs no goroutine. It
// keeps its current values while the file is missing, partly written or for another cluster.
type kubeconfigFile struct {
	path   string
	readAt atomic.Pointer[time.Time]
	last   atomic.Pointer[credentials]
}

// credentials is one version of a kubeconfig.
type credentials struct {
	loadedKubeconfig
	certificate *tls.Certificate // empty if there is none; the same pointer while it is unchanged, so that connections are kept
	roots       *x509.CertPool   // nil means the system's
}

// isRegularFile is false for "", and for a pipe, which can be read only once.
func isRegularFile(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular()
}

func openKubeconfig(path string) (*kubeconfigFile, error) {
	loaded, err := loadKubeconfig(path, "")
	if err != nil {
		return nil, err
	}
	first, err := newCredentials(loaded)
	if err != nil {
		return nil, fmt.Errorf("kubeconfig %s: %w", path, err)
	}
	f := &kubeconfigFile{path: loaded.path}
	f.readAt.Store(new(time.Now()))
	f.last.Store(first)
	return f, nil
}

func newCredentials(k loadedKubeconfig) (*credentials, error) {
	c := &credentials{loadedKubeconfig: k, certificate: new(tls.Certificate)}
	if len(k.CAData) > 0 {
		c.roots = x509.NewCertPool()
		if !c.roots.AppendCertsFromPEM(k.CAData) {
			return nil, errors.New("certificate-authority: no certificate in PEM found")
		}
	}
	if len(k.CertData)+len(k.KeyData) > 0 {
		pair, err := tls.X509KeyPair(k.CertData, k.KeyData)
		if err != nil {
			return nil, fmt.Errorf("client-certificate and client-key: %w", err)
		}
		c.certificate = &pair
	}
	return c, nil
}

// refresh reads the file if a read is due. It keeps using its kubeconfig context while the file has it, even if current-context changes.
func (f *kubeconfigFile) refresh() {
	readAt := f.readAt.Load()
	if time.Since(*readAt) < rereadKubeconfigAfter || !f.readAt.CompareAndSwap(readAt, new(time.Now())) {
		return
	}
	last := f.last.Load()
	loaded, err := loadKubeconfig(f.path, last.context)
	if err != nil || !sameCluster(&last.Config, &loaded.Config) {
		return
	}
	if !reflect.DeepEqual(loaded.Impersonate, last.Impersonate) { // the client would use the new credentials as the wrong user
		return
	}
	next, err := newCredentials(loaded)
	if err != nil || (len(next.CertData) == 0 && next.Token == "") { // a file that is cut short may still be valid
		return
	}
	if bytes.Equal(next.CertData, last.CertData) {
		next.certificate = last.certificate
	}
	f.last.Store(next)
}

// sameCluster reports whether two kubeconfigs have a server or a CA in common.
func sameCluster(a, b *Config) bool {
	for _, server := range append([]string{a.Server}, a.Servers...) {
		if server == b.Server || slices.Contains(b.Servers, server) {
			return true
		}
	}
	return shareCA(a.CAData, b.CAData)
}

// shareCA reports whether two bundles have a CA in common.
func shareCA(a, b []byte) bool {
	for ca, rest := pem.Decode(a); ca != nil; ca, rest = pem.Decode(rest) {
		if bytes.Contains(b, pem.EncodeToMemory(ca)) {
			return true
		}
	}
	return false
}

// follow makes a client take its certificate and its CAs from the file.
func (f *kubeconfigFile) follow(cfg *Config, secured *tls.Config) {
	cfg.Certificate = func() (*tls.Certificate, error) { return f.last.Load().certificate, nil }
	cfg.RootCAs = func() *x509.CertPool { return f.last.Load().roots }
	secured.GetClientCertificate = func(request *tls.CertificateRequestInfo) (*tls.Certificate, error) {
		if cert := f.last.Load().certificate; len(cert.Certificate) > 0 && request.SupportsCertificate(cert) == nil {
			return cert, nil
		}
		return new(tls.Certificate), nil // as with tls.Config.Certificates
	}
}
