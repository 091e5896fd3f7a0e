package clusterpki

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"net"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authn/pki"
	"github.com/keelson-dev/keelson/internal/certs/trust"
	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/internal/host/hostnet"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/store"
)

const (
	// FrontProxyUser is the common name that the API server presents to aggregated API servers.
	FrontProxyUser = "front-proxy-client"

	// AdminUser is the user of the administrator's kubeconfig.
	AdminUser = "keelson-admin"
)

// Config describes a control plane. Store, Logger and Failures are required.
type Config struct {
	Store     *store.Store
	Dir       string        // the directory pki; empty means that no files are kept
	Member    bool          // other control planes share Store at the start
	Hosts     []string      // the names and addresses of the serving certificate
	Lifetime  time.Duration // of certificates; 0 means DefaultLifetime
	MemberTLS *tls.Config   // has a user-supplied certificate, whose expiry is reported; may be nil
	Metrics   prometheus.Registerer
	Logger    *zap.Logger
	Failures  *rungroup.Failures
}

// Credentials are a control plane's CAs and the certificates that it uses itself. They are safe for concurrent use.
type Credentials struct {
	// FrontProxy is presented to aggregated API servers. It has its own CA, so that no user's certificate can vouch for
	// other users.
	FrontProxy *Leaf

	cfg           Config
	state         atomic.Pointer[state]
	server        *Leaf
	kubeletClient *Leaf
	admin         atomic.Pointer[pki.Pair]
	requests      requests
	holders       holders

	opened struct { // the CAs that Open chose
		ca, front *authority
		since     time.Time
	}
	persisted atomic.Int64 // a revision at which the store had those CAs; 0 if not yet

	saving chan struct{} // held while files are written; it guards saved
	saved  *authority    // the CA in the files
}

// Open loads or creates the CAs. A member waits for quorum. A single control plane does not write to the store, so that
// it starts on a full disk: call Persist afterwards.
func Open(ctx context.Context, cfg Config) (*Credentials, error) {
	cfg.Lifetime = cmp.Or(cfg.Lifetime, DefaultLifetime)
	c := &Credentials{
		cfg: cfg, saving: make(chan struct{}, 1), requests: requests{open: map[*request]struct{}{}},
		holders: holders{wake: make(chan struct{}, 1), known: map[string]holder{}, unsaved: map[string]holder{}},
	}
	var dir *os.Root
	if cfg.Dir != "" {
		err := files.MkdirAll(cfg.Dir, 0o700)
		if err == nil {
			dir, err = os.OpenRoot(cfg.Dir)
		}
		if err != nil {
			return nil, err
		}
		defer func() { _ = dir.Close() }()
	}
	local, err := readCAFiles(dir)
	if err != nil {
		return nil, err
	}
	rungroup.Retry(ctx, func() bool {
		if err = c.loadCAs(ctx, local); err == nil {
			err = c.Refresh(ctx)
		}
		if !cfg.Member || ctx.Err() != nil || !isRetriable(err) {
			return true
		}
		cfg.Logger.Warn("cannot agree on a CA with the other members yet", zap.Error(err))
		return false
	})
	if err = errors.Join(err, ctx.Err()); err != nil {
		return nil, err
	}
	s := c.state.Load()
	c.saved = s.ca
	if err := local.write(s, cfg.Logger); err != nil {
		return nil, err
	}
	if cert := s.ca.cert; time.Now().Before(cert.NotBefore) || time.Now().After(cert.NotAfter) {
		cfg.Logger.Error("the CA is not valid at the current time, so clients cannot connect: correct the clock or renew the CA",
			zap.Time("notBefore", cert.NotBefore), zap.Time("notAfter", cert.NotAfter))
	}
	if c.server, err = c.newLeaf(pki.Request{CommonName: trust.APIServerUser, Hosts: cfg.Hosts}, byPresenter); err != nil {
		return nil, err
	}
	if c.kubeletClient, err = c.newLeaf(pki.Request{CommonName: trust.APIServerUser, Client: true}, byPresenter); err != nil {
		return nil, err
	}
	if c.FrontProxy, err = c.newLeaf(pki.Request{CommonName: FrontProxyUser, Client: true}, byFrontProxyCA); err != nil {
		return nil, err
	}
	if dir != nil {
		pair, _ := pki.LoadPair(dir, "admin") // Admin replaces an unreadable certificate
		c.admin.Store(pair)
	}
	_, err = c.Admin()
	return c, err
}

func isRetriable(err error) bool {
	return errors.Is(err, store.ErrNotLeader) || errors.Is(err, store.ErrUnknownOutcome) || errors.Is(err, store.ErrQuota)
}

func (c *Credentials) loadCAs(ctx context.Context, local *caFiles) error {
	// The front proxy CA is stored after the cluster CA, so read it first: if it exists, the cluster has had a CA.
	front, _, err := caIn(c.cfg.Store, "front").load(ctx)
	if err != nil {
		return err
	}
	stored, _, err := caIn(c.cfg.Store, "ca").load(ctx)
	if err != nil {
		return err
	}
	var other *authority
	if stored != nil {
		kv, _, err := c.cfg.Store.Get(ctx, []byte(rotationKey))
		if err == nil {
			_, other, err = parseRotation(kv.Value, stored)
		}
		if err != nil {
			return err
		}
	}
	if front != nil { // an earlier release may have given names to kubelets
		c.opened.since = time.Now().Truncate(time.Second)
	}
	ca := stored
	hadCA := local.dir != nil && (local.issued || front != nil)
	switch {
	case stored != nil && c.cfg.Member:
	case local.belongsTo(stored, other) && local.holdsOther(stored):
	case local.ca != nil:
		ca = local.ca
		if stored != nil && stored.KeyHash() != ca.KeyHash() {
			c.cfg.Logger.Warn("the CA files were replaced: kubeconfigs and joined nodes of the previous CA no longer work", zap.String("dir", c.cfg.Dir))
		}
	case stored != nil && local.holdsOther(stored):
		return local.lost("the store has a different CA than the file that is left")
	case stored == nil && hadCA:
		return local.lost("the store has no copy of the CA that this cluster used")
	}
	if c.opened.ca, err = c.usable(ca, clusterCAName); err != nil {
		return err
	}
	if c.opened.front, err = c.usable(front, frontProxyCAName); err != nil {
		return err
	}
	if !c.cfg.Member {
		return nil
	}
	// The first member to store a CA wins.
	if stored == nil {
		if c.opened.ca, err = caIn(c.cfg.Store, "ca").agree(ctx, c.opened.ca, func(*authority) bool { return false }); err != nil {
			return err
		}
	}
	if front == nil {
		c.opened.front, err = caIn(c.cfg.Store, "front").agree(ctx, c.opened.front, func(*authority) bool { return false })
	}
	return err
}

// usable returns ca with a certificate that is valid now, or a new CA if ca is nil.
func (c *Credentials) usable(ca *authority, name string) (*authority, error) {
	if ca == nil {
		return newCA(name, c.cfg.Lifetime)
	}
	valid, err := ca.revalidate(c.cfg.Lifetime)
	if err == nil && valid != ca {
		c.cfg.Logger.Warn("the CA certificate was near its expiry or not valid yet, and was issued again with the same key", zap.String("ca", name))
	}
	return valid, err
}

// Persist writes the CAs to the store if it does not have them yet.
func (c *Credentials) Persist(ctx context.Context) error {
	if c.persisted.Load() != 0 {
		return nil
	}
	persist := func(name string, ca *authority) error {
		_, err := caIn(c.cfg.Store, name).agree(ctx, ca, func(stored *authority) bool {
			return c.persisted.Load() == 0 && (!c.cfg.Member || ca.covers(stored))
		})
		return err
	}
	if err := persist("ca", c.opened.ca); err != nil {
		return err
	}
	if err := persist("front", c.opened.front); err != nil {
		return err
	}
	if c.state.Load().modified[restrictedKey] == 0 {
		since, err := json.Marshal(c.opened.since)
		if err == nil {
			_, err = c.cfg.Store.Txn(ctx, store.Txn{
				Compares: []store.Compare{{Key: []byte(restrictedKey), Target: store.CompareMod}}, Then: []store.Op{put(restrictedKey, since)},
			})
		}
		if err != nil {
			return err
		}
	}
	revision, err := c.cfg.Store.Revision(ctx)
	if err != nil {
		return err
	}
	c.persisted.CompareAndSwap(0, revision)
	return c.Refresh(ctx)
}

// Anchors returns the certificates of the trusted CAs in PEM, the issuing one first. Client certificates must chain to them.
func (c *Credentials) Anchors() []byte { return c.state.Load().anchorsPEM() }

// Pool returns Anchors as a pool, which must not be changed.
func (c *Credentials) Pool() *x509.CertPool { return c.state.Load().pool }

// Bundle returns Anchors with their chains, for verifying the API server: OpenSSL does not accept an intermediate CA alone.
func (c *Credentials) Bundle() []byte {
	var certs []*x509.Certificate
	for _, a := range c.state.Load().anchors() {
		for _, cert := range append([]*x509.Certificate{a.cert}, a.chain...) {
			if !slices.ContainsFunc(certs, cert.Equal) { // two intermediates may share a root
				certs = append(certs, cert)
			}
		}
	}
	return encode(certs...)
}

// FrontProxyCA returns the certificate of the front proxy CA in PEM.
func (c *Credentials) FrontProxyCA() []byte { return c.state.Load().front.CertPEM() }

// Hash returns the hash of the CA of the serving certificate.
func (c *Credentials) Hash() string { return c.state.Load().presenter().hash }

// NamesRestrictedSince returns when the cluster first ran a release that restricts kubelets' serving names. It is zero for
// a cluster that was created by one.
func (c *Credentials) NamesRestrictedSince() time.Time { return c.state.Load().since }

// Admin returns the administrator's certificate. It issues a new one if the current one is due, revoked, or not from the
// issuing CA.
func (c *Credentials) Admin() (*pki.Pair, error) {
	c.saving <- struct{}{}
	defer func() { <-c.saving }()
	if pair := c.admin.Load(); pair != nil && c.state.Load().fresh(parseCertificate(pair.CertPEM)) {
		return pair, nil
	}
	pair, err := c.Issue(0, AdminUser, authn.GroupMasters)
	if err != nil {
		return nil, err
	}
	c.admin.Store(pair)
	if err := c.saveAdmin(pair); err != nil { // a full disk must not lock the administrator out
		c.cfg.Logger.Warn("cannot save the administrator's certificate", zap.Error(err))
	}
	return pair, nil
}

func (s *state) fresh(leaf *x509.Certificate) bool {
	return leaf != nil && !due(leaf) && !s.isRevoked(leaf) && leaf.CheckSignatureFrom(s.ca.cert) == nil && s.verifyClient(leaf, time.Now()) == nil
}

func (c *Credentials) saveAdmin(pair *pki.Pair) error {
	if c.cfg.Dir == "" {
		return nil
	}
	dir, err := os.OpenRoot(c.cfg.Dir)
	if err != nil {
		return err
	}
	return errors.Join(pair.Save(dir, "admin"), dir.Close())
}

// Issue returns a new client certificate for a user. If valid is 0, it uses Config.Lifetime.
func (c *Credentials) Issue(valid time.Duration, user string, groups ...string) (*pki.Pair, error) {
	s := c.state.Load()
	return s.issuing(s.ca, user).Issue(pki.Request{CommonName: user, Organizations: groups, Client: true, Validity: cmp.Or(valid, c.cfg.Lifetime)})
}

// Renewed returns a client certificate for a user in this process.
func (c *Credentials) Renewed(user string, groups ...string) (*Leaf, error) {
	c.holders.local.Store(user, true)
	return c.newLeaf(pki.Request{CommonName: user, Organizations: groups, Client: true}, byClusterCA)
}

// Sign implements certificate.Authority with the issuing CA.
func (c *Credentials) Sign(req *x509.CertificateRequest, usage x509.KeyUsage, extended []x509.ExtKeyUsage, validity time.Duration) ([]byte, error) {
	s := c.state.Load()
	cert, err := s.issuing(s.ca, req.Subject.CommonName).Sign(req, usage, extended, validity)
	if err != nil {
		return nil, err
	}
	return append(cert, encode(s.ca.intermediates()...)...), nil
}

// ServerTLS returns the TLS configuration of the HTTPS API. Client certificates are requested and verified per request,
// so that a bad one gets a 401 Status and an expired one does not outlive its connection.
func (c *Credentials) ServerTLS() *tls.Config {
	return &tls.Config{
		MinVersion:     tls.VersionTLS12,
		GetCertificate: c.server.ForServer,
		ClientAuth:     tls.RequestClientCert,
		NextProtos:     []string{"h2", "http/1.1"},
	}
}

// ServerHosts returns the names of the API's serving certificate: loopback, the names of the kubernetes Service, extra,
// and the host of listen, or all addresses of the machine if that is a wildcard.
func ServerHosts(listen string, extra []string) []string {
	names := append([]string{"localhost", "127.0.0.1", "::1", "kubernetes", "kubernetes.default", trust.ServerName, trust.ServerName + ".cluster.local"}, extra...)
	host, _, _ := net.SplitHostPort(listen) // validated with the Config
	if ip := net.ParseIP(host); host != "" && (ip == nil || !ip.IsUnspecified()) {
		return append(names, host)
	}
	for _, ip := range hostnet.IPs() {
		names = append(names, ip.String())
	}
	return names
}
