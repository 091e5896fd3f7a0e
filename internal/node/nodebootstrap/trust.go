package nodebootstrap

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/authn/pki"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/certs/certrotation"
	"github.com/keelson-dev/keelson/internal/certs/trust"
	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

const (
	trustInterval    = 30 * time.Second // between requests for the cluster's CAs
	rotationInterval = 5 * time.Second  // the same during a rotation
	syncTimeout      = time.Minute
	probeTimeout     = 3 * time.Second // a start waits this long to learn whether its certificate still works
)

// trustedCAs is the CAs that a node trusts. It is immutable.
type trustedCAs struct {
	bundle, former string              // as in the files
	anchors        []*x509.Certificate // the issuing CA first
	pool, undated  *x509.CertPool
}

func newTrust(bundle, former string) *trustedCAs {
	t := &trustedCAs{bundle: bundle, former: former, anchors: trust.ParseCertificates([]byte(bundle)), pool: x509.NewCertPool()}
	for _, cert := range t.anchors {
		t.pool.AddCert(cert)
	}
	t.undated = undatedPool(t.anchors)
	return t
}

// knows reports whether the cluster has or had a CA with the hash.
func (t *trustedCAs) knows(hash string) bool {
	hashes := strings.Fields(t.former)
	for _, cert := range t.anchors {
		hashes = append(hashes, pki.KeyHash(cert))
	}
	return len(t.anchors) > 0 && slices.Contains(hashes, strings.ToLower(hash))
}

// issuerOf returns the trusted CA that signed a certificate, or nil.
func (t *trustedCAs) issuerOf(c *certrotation.Certificate) *x509.Certificate {
	if cert, err := c.Certificate(); err == nil {
		for _, ca := range t.anchors {
			if cert.Leaf.CheckSignatureFrom(ca) == nil {
				return ca
			}
		}
	}
	return nil
}

// Roots returns the CAs that are trusted now. The pool must not be changed.
func (id *Identity) Roots() *x509.CertPool { return id.trust.Load().pool }

// Bundle returns those CAs in PEM.
func (id *Identity) Bundle() string { return id.trust.Load().bundle }

// trusts reports whether the cluster's CAs are known.
func (id *Identity) trusts() bool { return len(id.trust.Load().anchors) > 0 }

// savedTrust returns the saved CAs. The result has no anchors if the files are missing or corrupt.
func (id *Identity) savedTrust() *trustedCAs {
	bundle, _ := id.dir.ReadFile(caFile)
	former, _ := id.dir.ReadFile(formerFile)
	return newTrust(string(bundle), string(former))
}

func (id *Identity) saveTrust(t *trustedCAs) error {
	if t.former != "" { // first, so that Config.CAHash is always in one of the files
		if err := files.Replace(id.dir, formerFile, []byte(t.former), 0o600); err != nil {
			return err
		}
	}
	return files.Replace(id.dir, caFile, []byte(t.bundle), 0o600)
}

// fetchTrust asks a verified control plane for its CAs, and tells it the hash of the serving certificate's CA.
func (id *Identity) fetchTrust(ctx context.Context, c client.Client, serving string) (*trustedCAs, error) {
	m, err := client.For(c, kind.ConfigMap).Get(ctx, metav1.NamespacePublic, trust.MapName+serving)
	if err != nil {
		return nil, err
	}
	return trustIn(m)
}

func trustIn(m *corev1.ConfigMap) (*trustedCAs, error) {
	t := newTrust(m.Data[trust.AnchorsKey], m.Data[trust.FormerKey])
	if len(t.anchors) == 0 {
		return nil, errors.New("the control plane sent no CA")
	}
	return t, nil
}

// discoverCA trusts the one CA that has the configured hash.
func (id *Identity) discoverCA(ctx context.Context) error {
	ca, err := id.discover(ctx)
	if err == nil {
		id.trust.Store(newTrust(string(encodeCA(ca)), ""))
	}
	return err
}

// discoverTrust verifies the cluster by one CA, and then trusts all CAs that the cluster names.
func (id *Identity) discoverTrust(ctx context.Context) error {
	if id.cfg.HasCredential() {
		_, err := id.prove(ctx)
		return err
	}
	if err := id.discoverCA(ctx); err != nil {
		return err
	}
	c, err := id.connect(https.Config{})
	if err != nil {
		return err
	}
	defer func() { _ = c.Close() }()
	return id.completeTrust(ctx, c)
}

// completeTrust verifies the cluster by the CAs that are trusted now, and then trusts those that it names.
func (id *Identity) completeTrust(ctx context.Context, c client.Client) error {
	t, err := id.fetchTrust(ctx, c, "")
	if err != nil {
		return fmt.Errorf("verify the cluster by its CA %s: %w", pki.KeyHash(id.trust.Load().anchors[0]), err)
	}
	id.trust.Store(t)
	return nil
}

// Rejected reports whether a control plane reports that the client certificate is revoked or from a retired CA.
func (id *Identity) Rejected(ctx context.Context) bool { return id.Rejection(ctx) != nil }

// Rejection returns the 401 status with which a control plane permanently rejects the client certificate, or nil.
func (id *Identity) Rejection(ctx context.Context) error {
	var err error
	c := id.Client
	if id.Expired() { // expiry can last long, so it must not cost a connection each time
		rungroup.Notify(id.pollTrust)
	} else {
		if c, err = id.connect(https.Config{Certificate: id.own.Certificate}); err != nil {
			return nil //nolint:nilerr // no control plane has responded
		}
		defer func() { _ = c.Close() }()
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	if _, err = id.fetchTrust(ctx, c, id.servingCA()); apierrors.IsUnauthorized(err) {
		return err
	}
	return nil
}

func (id *Identity) servingCA() string {
	if ca := id.trust.Load().issuerOf(id.serving); ca != nil {
		return pki.KeyHash(ca)
	}
	return ""
}

// followTrust follows renewals and rotations of the cluster's CA, until ctx is canceled or the client certificate has expired.
func (id *Identity) followTrust(ctx context.Context) {
	failures := rungroup.NewFailures(id.cfg.Logger)
	for {
		err := id.explain(id.syncTrust(ctx))
		if id.Expired() {
			return
		}
		if ctx.Err() == nil {
			failures.Report("following the cluster's CA", err)
		}
		interval := trustInterval
		if len(id.trust.Load().anchors) > 1 {
			interval = rotationInterval
		}
		tolerable := trustInterval // between announcements
		if cert, err := id.own.Certificate(); err == nil {
			tenth := max(certrotation.Lifetime(cert.Leaf)/10, time.Second)
			interval, tolerable = min(interval, tenth), max(tolerable, tenth)
		}
		t := id.trust.Load()
		digest := trust.Digest(t.bundle, t.former)
		unchanged := func(a *announcement) bool {
			return err == nil && a.cas == digest && time.Duration(id.Pace())/4 <= tolerable
		}
		if !id.awaitPoll(ctx, interval, id.pollTrust, unchanged) {
			return
		}
	}
}

// syncTrust saves the cluster's CAs, and then replaces the certificates that are not from the issuing one.
func (id *Identity) syncTrust(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()
	reported := id.servingCA()
	t, err := id.fetchTrust(ctx, id.Client, reported)
	if err != nil {
		return err
	}
	if old := id.savedTrust(); t.bundle != old.bundle || t.former != old.former {
		if err := id.saveTrust(t); err != nil {
			return err
		}
	}
	id.trust.Store(t)
	renewed := false
	for _, c := range []*certrotation.Certificate{id.serving, id.own} {
		if t.issuerOf(c) != t.anchors[0] {
			if err := c.Obtain(ctx, id.Client); err != nil {
				return err
			}
			renewed = true
		}
	}
	if renewed || id.servingCA() != reported { // the control plane waits for this report
		_, err = id.fetchTrust(ctx, id.Client, id.servingCA())
	}
	return err
}
