package nodebootstrap

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/authn/pki"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/internal/certs/certrotation"
	"github.com/keelson-dev/keelson/internal/certs/trust"
	"github.com/keelson-dev/keelson/internal/collection/syncmap"
	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/internal/host/hostnet"
	"github.com/keelson-dev/keelson/internal/private"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/wording"
)

// The files of a node's directory, apart from those of package certrotation.
const (
	caFile      = "ca.crt"
	formerFile  = "former-cas" // the hashes of the cluster's retired CAs, one per line
	serversFile = "servers"    // the URLs of the control planes last seen, one per line
)

// Config describes the joiner and the cluster. The other fields have the same meaning as in keelson.JoinConfig.
type Config struct {
	Dir     string // holds the certificates; it is created
	Joiner  Joiner
	Servers []string
	CAHash  string
	Token   string
	Dial    func(ctx context.Context, network, address string) (net.Conn, error)
	Logger  *zap.Logger
	Metrics prometheus.Registerer // an empty registry for a kubelet's metrics; may be nil

	PingInterval time.Duration // as in agent.Config

	direct func(context.Context) (net.Conn, error) // replaces TCP in tests of the proxy
}

// Identity is a joined node's certificates and its connection to the control planes.
type Identity struct {
	Client  *https.Client   // authenticates as the node
	Backoff hostnet.Backoff // of the connections to the API

	// Anonymous has no credentials, and connections of its own. It carries the calls of units.
	Anonymous *https.Client

	cfg              Config
	dir              *os.Root
	trust            atomic.Pointer[trustedCAs]
	announced        atomic.Pointer[announcement] // nil unless one is current
	pace             atomic.Int64                 // an agentapi.Pace
	members          atomic.Int64                 // how many control planes were last discovered
	own, serving     *certrotation.Certificate    // the same if the joiner has no serving certificate
	clients          []*https.Client              // Client, Anonymous and those of NewClient
	clock            clusterClock
	announcedServers atomic.Pointer[string] // the version that was last announced
	bypassed         syncmap.Map            // its keys are the addresses that are dialed directly before HTTPS_PROXY is tried
	reached          syncmap.Map            // by the address of a control plane: the one that Dial has last connected to for it

	joined                 chan<- string // from WithRetries; otherwise nil
	accepted               bool          // a control plane has accepted the client certificate; only Open and then Run use it
	pollTrust, pollServers chan struct{} // each ends the wait for the next poll
}

// Joined reports whether dir holds the files of a node that has joined a cluster.
func Joined(dir string) bool {
	_, err := fs.Stat(os.DirFS(dir), caFile)
	return err == nil
}

// Open loads the node's certificates, and requests missing ones from the cluster. If the directory has joined before and no control plane
// responds, it leaves that to Run.
func Open(ctx context.Context, cfg Config) (_ *Identity, err error) {
	cfg.Joiner.TokenSource = wording.Of(ctx).Text(cfg.Joiner.TokenSource) // it is logged too
	id := &Identity{cfg: cfg, pollTrust: make(chan struct{}, 1), pollServers: make(chan struct{}, 1)}
	id.clock.local, id.clock.log = agentapi.WallClock(ctx), cfg.Logger
	id.joined, _ = ctx.Value(retriesKey{}).(chan string)
	cfg.Joiner.Client.Now, cfg.Joiner.Serving.Now = id.clock.now, id.clock.now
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
	if id.serving = id.own; cfg.Joiner.Serving.Signer != "" {
		if id.serving, err = certrotation.Open(id.dir, cfg.Joiner.Serving, id.own, cfg.Logger); err != nil {
			return nil, err
		}
	}
	if id.Client, err = id.addClient(https.Config{Certificate: id.own.Certificate, Observe: id.registerMetrics(cfg.Metrics)}); err != nil {
		return nil, err
	}
	if id.Anonymous, err = id.addClient(https.Config{}); err != nil {
		return nil, err
	}
	id.trust.Store(newTrust("", ""))
	if saved := id.savedTrust(); id.isConfigured(saved) {
		id.trust.Store(saved)
	}
	if _, missing := id.own.Certificate(); id.trusts() || (missing == nil && Joined(cfg.Dir)) {
		err = id.resume(ctx)
	} else {
		err = id.join(ctx, id.authenticate)
	}
	if err != nil {
		return nil, err
	}
	return id, nil
}

// join waits for the client certificate, which authenticate provides, and for the serving certificate.
func (id *Identity) join(ctx context.Context, authenticate func(context.Context) error) error {
	if err := id.throughOutage(ctx, authenticate); err != nil {
		return err
	}
	if err := id.throughOutage(ctx, id.obtainServing); err != nil {
		return err
	}
	id.accept()
	return nil
}

// authenticate obtains the CAs, and the client certificate unless an earlier attempt has left one.
func (id *Identity) authenticate(ctx context.Context) (err error) {
	switch {
	case id.own.Valid():
		if err = id.loadCA(ctx); err == nil && id.cfg.Token != "" && id.Rejected(ctx) {
			err = id.bootstrap(ctx)
		}
	case id.cfg.HasCredential():
		err = id.bootstrap(ctx)
	case id.cfg.Token != "":
		if err = id.discoverCA(ctx); err == nil {
			err = id.bootstrap(ctx)
		}
	default:
		err = id.missingToken()
	}
	return err
}

func (id *Identity) missingToken() error {
	return fmt.Errorf("this machine has no valid certificate, and Token is empty: create one with %s, and restart with it",
		id.cfg.Joiner.TokenSource)
}

// loadCA reads the cluster's CAs. It fetches them again if the file is missing or corrupt, or does not know Config.CAHash.
func (id *Identity) loadCA(ctx context.Context) error {
	saved := id.savedTrust()
	if id.isConfigured(saved) {
		id.trust.Store(saved)
		return nil
	}
	err := id.discoverTrust(ctx)
	fetched := id.trust.Load()
	switch {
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

// NewClient returns a client like Client, with connections of its own. Call it before Run. Close closes it.
func (id *Identity) NewClient() (*https.Client, error) {
	return id.addClient(https.Config{Certificate: id.own.Certificate})
}

// addClient returns a client that follows the control planes.
func (id *Identity) addClient(cfg https.Config) (*https.Client, error) {
	c, err := id.connect(cfg)
	if err == nil {
		id.clients = append(id.clients, c)
	}
	return c, err
}

// connect returns a client for all known control planes.
func (id *Identity) connect(cfg https.Config) (*https.Client, error) {
	all := id.ordered(id.savedServers())
	cfg.Server, cfg.Servers = all[0], all[1:]
	cfg.Insecure, private.Of(&cfg).VerifyConnection = true, id.verifyServer
	private.Of(&cfg).ObserveDate = id.clock.observe
	private.Of(&cfg).Pings = id.Pings
	cfg.ServerName, cfg.UserAgent, cfg.Dial = trust.ServerName, "keelson-"+id.cfg.Joiner.Client.Holder, id.dialAPI
	cfg.DisableCompression = id.cfg.Joiner.DisableCompression
	return https.New(cfg)
}

// bootstrap trades the token for the node's first certificate, at a cluster that the trusted CAs verify.
func (id *Identity) bootstrap(ctx context.Context) error {
	return id.enroll(ctx, https.Config{})
}

// enroll is bootstrap with a client certificate, if credentials has one.
func (id *Identity) enroll(ctx context.Context, credentials https.Config) (err error) {
	if credentials.Token, err = id.bearerToken(ctx, credentials.Certificate != nil); err != nil {
		return err
	}
	c, err := id.connect(credentials)
	if err != nil {
		return err
	}
	defer func() { _ = c.Close() }()
	if err := id.completeTrust(ctx, c); err != nil {
		return err
	}
	err = id.cfg.Joiner.Check(ctx, c, Joined(id.cfg.Dir))
	if err == nil {
		err = id.own.Enroll(ctx, c, credentials.Token, id.serving)
	}
	if apierrors.IsUnauthorized(err) && id.cfg.Token == "" {
		return id.missingToken()
	}
	if apierrors.IsUnauthorized(err) && id.cfg.HasCredential() { // members differ while their secret is replaced
		return apierrors.NewServiceUnavailable(c.Server() + " does not accept the credential: it has another secret")
	}
	if apierrors.IsUnauthorized(err) {
		tokenID, _, _ := strings.Cut(id.cfg.Token, ".")
		return fmt.Errorf("the cluster does not accept the token %s: it has expired or was deleted; create another with %s: %w", tokenID, id.cfg.Joiner.TokenSource, err)
	}
	if err != nil {
		return err
	}
	return id.admit(ctx)
}

// admit marks the directory as joined if the cluster would accept the joiner's object.
func (id *Identity) admit(ctx context.Context) error {
	if err := id.cfg.Joiner.Admit(ctx, id.Client); err != nil {
		return err
	}
	return id.saveTrust(id.trust.Load())
}

// Groups returns the groups in the client certificate. They change when an agent enrolls again.
func (id *Identity) Groups() []string { return id.own.Groups() }

// ServerTLS returns the TLS configuration of the node's kubelet server.
func (id *Identity) ServerTLS() *tls.Config {
	current := func(*tls.ClientHelloInfo) (*tls.Config, error) {
		return &tls.Config{
			MinVersion: tls.VersionTLS13, GetCertificate: id.serving.ForServer,
			ClientCAs: id.Roots(), ClientAuth: tls.RequestClientCert, VerifyConnection: id.verifyCaller,
		}, nil
	}
	return &tls.Config{MinVersion: tls.VersionTLS13, GetConfigForClient: current}
}

// Close closes the connections and the directory.
func (id *Identity) Close() error {
	var errs []error
	for _, c := range id.clients {
		errs = append(errs, c.Close())
	}
	return errors.Join(append(errs, id.dir.Close())...)
}
