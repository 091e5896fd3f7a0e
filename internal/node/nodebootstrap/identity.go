package nodebootstrap

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/authn/pki"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/internal/certrotation"
	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/internal/hostnet"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/trust"
)

// The files of a node's directory, apart from those of package certrotation.
const (
	caFile      = "ca.crt"
	formerFile  = "former-cas" // the hashes of the cluster's retired CAs, one per line
	serversFile = "servers"    // the URLs of the control planes last seen, one per line
)

// Config describes who joins, and the cluster. The other fields mean what they do in keelson.JoinConfig.
type Config struct {
	Dir     string // holds the certificates; it is created
	Joiner  Joiner
	Servers []string
	CAHash  string
	Token   string
	Dial    func(ctx context.Context, network, address string) (net.Conn, error)
	Logger  *zap.Logger
	Metrics prometheus.Registerer // an empty registry for a kubelet's metrics; may be nil

	direct func(context.Context) (net.Conn, error) // replaces TCP in tests of the proxy
}

// Identity is a joined node's certificates and its connection to the control planes.
type Identity struct {
	Client  *https.Client   // authenticates as the node
	Backoff hostnet.Backoff // of the connections to the API

	cfg          Config
	dir          *os.Root
	trust        atomic.Pointer[trustedCAs]
	announced    atomic.Pointer[announcement] // nil unless one is current
	members      atomic.Int64                 // how many control planes were last discovered
	own, serving *certrotation.Certificate
}

// Joined reports whether dir holds the files of a node that has joined a cluster.
func Joined(dir string) bool {
	_, err := fs.Stat(os.DirFS(dir), caFile)
	return err == nil
}

// Open loads the node's certificates, and asks the cluster for what is missing.
func Open(ctx context.Context, cfg Config) (_ *Identity, err error) {
	id := &Identity{cfg: cfg}
	if err := files.MkdirAll(cfg.Dir, 0o700); err != nil {
		return nil, fmt.Errorf("DataDir: %w", err)
	}
	if id.dir, err = os.OpenRoot(cfg.Dir); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, id.Close())
		}
	}()
	if id.own, err = certrotation.Open(id.dir, cfg.Joiner.Client, nil, cfg.Logger); err != nil {
		return nil, err
	}
	if id.serving, err = certrotation.Open(id.dir, cfg.Joiner.Serving, id.own, cfg.Logger); err != nil {
		return nil, err
	}
	_, none := id.own.Certificate()
	if none == nil {
		if err := id.awaitClock(ctx); err != nil {
			return nil, err
		}
	}
	if id.Client, err = id.connect(https.Config{Certificate: id.own.Certificate, Observe: id.registerMetrics(cfg.Metrics)}); err != nil {
		return nil, err
	}
	if err := id.throughOutage(ctx, func() error { return id.authenticate(ctx) }); err != nil {
		return nil, err
	}
	if !id.serving.Valid() || !slices.Equal(id.serving.Groups(), id.own.Groups()) {
		if err := id.throughOutage(ctx, func() error { return id.serving.Obtain(ctx, id.Client) }); err != nil {
			return nil, err
		}
	}
	return id, nil
}

// authenticate loads or obtains the CAs and the client certificate.
func (id *Identity) authenticate(ctx context.Context) (err error) {
	switch {
	case id.own.Valid():
		if err = id.loadCA(ctx); err == nil && id.cfg.Token != "" && id.Rejected(ctx) {
			id.own.Forget()
			err = id.bootstrap(ctx)
		}
	case id.cfg.Token != "":
		if err = id.discoverCA(ctx); err == nil {
			err = id.bootstrap(ctx)
		}
	default:
		err = fmt.Errorf("this machine has no valid certificate, and Token is empty: create one with %s", id.cfg.Joiner.TokenSource)
	}
	return err
}

// awaitClock waits while both the node's certificate and the control plane's look expired. A control plane renews its
// own, so this machine's clock is ahead, and the node's certificate will do once the clock is corrected.
func (id *Identity) awaitClock(ctx context.Context) error {
	rungroup.Retry(ctx, func() bool {
		if id.own.Valid() {
			return true
		}
		id.trust.Store(id.savedTrust()) // if it is empty, the request fails
		c, err := id.connect(https.Config{})
		if err != nil {
			return true
		}
		defer func() { _ = c.Close() }()
		_, err = Servers(ctx, c)
		var invalid x509.CertificateInvalidError
		if !errors.As(err, &invalid) || invalid.Reason != x509.Expired || invalid.Cert.IsCA {
			return true
		}
		id.cfg.Logger.Warn("this machine's clock differs from the control plane's; waiting for it to be corrected", zap.Error(err))
		return false
	})
	return ctx.Err()
}

// loadCA reads the cluster's CAs. It fetches them again if the file is missing or corrupt, if it does not know
// Config.CAHash, or if the control plane may have had to issue the CA's certificate again.
func (id *Identity) loadCA(ctx context.Context) error {
	saved := id.savedTrust()
	known := saved.knows(id.cfg.CAHash)
	if id.trust.Store(saved); known && validNow(saved.anchors[0]) {
		return nil
	}
	err := id.discoverTrust(ctx)
	fetched := id.trust.Load()
	switch {
	case err != nil && known:
		id.trust.Store(saved)
		id.cfg.Logger.Warn("the cluster's CA is not valid at the current time, and cannot be fetched again: check the clock", zap.Error(err))
		return nil
	case err != nil && len(saved.anchors) == 0:
		return fmt.Errorf("%s is missing or corrupt in %s: %w", caFile, id.cfg.Dir, err)
	case err != nil:
		return fmt.Errorf("%s has a certificate of another cluster, or of a CA before CAHash; remove it to join this one: %w", id.cfg.Dir, err)
	case fetched.issuerOf(id.own) != nil:
	case len(saved.anchors) == 0 || !fetched.knows(pki.KeyHash(saved.anchors[0])):
		return fmt.Errorf("%s has a certificate of another cluster; remove it to join this one", id.cfg.Dir)
	case id.cfg.Token == "":
		return fmt.Errorf("the CA of the certificate in %s is retired, so joining takes a Token: %s makes one", id.cfg.Dir, id.cfg.Joiner.TokenSource)
	default:
		return nil // Open joins again
	}
	if !Joined(id.cfg.Dir) { // an earlier attempt to join may have failed here
		return id.admit(ctx)
	}
	return id.saveTrust(fetched)
}

// connect returns a client for all known control planes.
func (id *Identity) connect(cfg https.Config) (*https.Client, error) {
	all := id.ordered(id.savedServers())
	cfg.Server, cfg.Servers = all[0], all[1:]
	cfg.RootCAs, cfg.ServerName, cfg.UserAgent, cfg.Dial = id.Roots, trust.ServerName, "keelson-"+id.cfg.Joiner.Client.Holder, id.dialAPI
	cfg.DisableCompression = id.cfg.Joiner.DisableCompression
	return https.New(cfg)
}

// bootstrap trades the token for the node's first certificate, at a cluster that the trusted CAs verify.
func (id *Identity) bootstrap(ctx context.Context) error {
	c, err := id.connect(https.Config{Token: id.cfg.Token})
	if err != nil {
		return err
	}
	defer func() { _ = c.Close() }()
	if err := id.completeTrust(ctx, c); err != nil {
		return err
	}
	err = id.cfg.Joiner.Check(ctx, c, Joined(id.cfg.Dir))
	if err == nil {
		err = id.own.Obtain(ctx, c)
	}
	if apierrors.IsUnauthorized(err) {
		tokenID, _, _ := strings.Cut(id.cfg.Token, ".")
		return fmt.Errorf("the cluster does not accept the token %s: it has expired or was deleted; create another with %s: %w", tokenID, id.cfg.Joiner.TokenSource, err)
	}
	if err != nil {
		return err
	}
	id.serving.Forget() // it may have been revoked
	return id.admit(ctx)
}

// admit marks the directory as joined if the cluster would accept the joiner's object.
func (id *Identity) admit(ctx context.Context) error {
	if err := id.cfg.Joiner.Admit(ctx, id.Client); err != nil {
		return err
	}
	return id.saveTrust(id.trust.Load())
}

// Groups returns the groups in the client certificate.
func (id *Identity) Groups() []string { return id.own.Groups() }

// ServerTLS returns the TLS configuration of the node's kubelet server.
func (id *Identity) ServerTLS() *tls.Config {
	return trust.KubeletTLS(id.serving.ForServer, id.Roots)
}

// Run renews the certificates and follows the CAs and the control planes until ctx is canceled.
func (id *Identity) Run(ctx context.Context) error {
	g := rungroup.New(ctx)
	g.Go("client certificate", func(ctx context.Context) error { return id.own.Run(ctx, id.Client) })
	g.Go("serving certificate", func(ctx context.Context) error { return id.serving.Run(ctx, id.Client) })
	g.Go("CAs", id.followTrust)
	g.Go("control planes", id.followServers)
	return g.Wait()
}

// Close closes the connections and the directory.
func (id *Identity) Close() error {
	var errs []error
	if id.Client != nil {
		errs = append(errs, id.Client.Close())
	}
	return errors.Join(append(errs, id.dir.Close())...)
}
