package gateway

import (
	"cmp"
	"context"
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/certs/certrotation"
	"github.com/keelson-dev/keelson/internal/node/nodebootstrap"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/gatewayapi"
	"github.com/keelson-dev/keelson/internal/wording"
)

const (
	// stopTimeout is how long a gateway tries to report that it is stopping.
	stopTimeout = 2 * time.Second

	// nameTimeout is how long a gateway waits for its name. A predecessor that has crashed counts as running until it is lost.
	nameTimeout = 2 * time.Minute
)

// ErrRevoked is returned by [Identity.Run] when the control plane will never accept the gateway's certificate again.
var ErrRevoked = errors.New("the gateway's certificate is revoked or its CA is retired: join again with a new token")

// Identity is the certificate of a gateway's process, and its connection to the control plane. Create it with [Join], Run it, and Close it.
//
// Its user is system:gateway:NAME, in the group keelson:gateways. Give that group a role, such as with app.RolePart.CanDial.
type Identity struct {
	bootstrap *nodebootstrap.Identity // its client renews the certificate and sends reports
	client    client.Client           // uses separate connections, so that a failed report does not disturb requests
	log       *zap.Logger
	process   string
	unlock    func()
	ran       atomic.Bool
}

// JoinConfig describes a gateway and the cluster that it joins.
type JoinConfig struct {
	// Name is a DNS subdomain that no other running gateway has. It is required.
	Name string

	// DataDir holds the certificate, and is created if needed. It is required, and only one gateway can use it at a time.
	DataDir string

	// Servers are the URLs of one or more members, such as https://10.0.0.1:6443. The gateway discovers the others.
	Servers []string

	// CAHash identifies the cluster's CA, as the control plane's CAHash method returns it. It stays valid when the CA is rotated.
	CAHash string

	// Token is from the control plane's GatewayToken method. It is used only while DataDir holds no valid certificate.
	Token string

	// Dial opens the connections to the members. Nil means TCP, through HTTPS_PROXY if that is set.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)

	// Logger receives the errors of renewals and reports. Nil discards them.
	Logger *zap.Logger
}

// Join waits until the control plane has issued the gateway's certificate. A later Join with the same DataDir loads it, and needs neither
// a token nor a reachable control plane. Only Join replaces a revoked certificate, with JoinConfig.Token.
//
// A first Join fails if no server responds, or if a member runs a release in which gateways cannot join. While another gateway runs
// under the name, it logs that and waits for up to two minutes, since that one may have just crashed.
func Join(ctx context.Context, cfg JoinConfig) (*Identity, error) {
	id := &Identity{log: cmp.Or(cfg.Logger, zap.NewNop()), process: rand.Text(), unlock: func() {}}
	if err := id.join(ctx, &cfg); err != nil {
		return nil, errors.Join(fmt.Errorf("gateway: Join: %w", wording.Of(ctx).Error(err)), id.Close())
	}
	return id, nil
}

func (id *Identity) join(ctx context.Context, cfg *JoinConfig) (err error) {
	if err := gatewayapi.ValidateName(cfg.Name); err != nil {
		return fmt.Errorf("field Name: %w", err)
	}
	if cfg.DataDir == "" {
		return errors.New("field DataDir: empty, want a directory for the gateway's certificate")
	}
	bootstrap := nodebootstrap.Config{
		Dir: gatewayapi.CertificateDir(cfg.DataDir), Joiner: joiner(cfg.Name, id.log),
		Servers: cfg.Servers, CAHash: cfg.CAHash, Token: cfg.Token, Dial: cfg.Dial, Logger: id.log,
	}
	if err := bootstrap.Validate(); err != nil {
		return err
	}
	unlock, err := nodebootstrap.LockDataDir(cfg.DataDir, "gateway") // a second process would hide the loss of the first
	if err != nil {
		return fmt.Errorf("field DataDir: %w", err)
	}
	id.unlock = unlock
	if id.bootstrap, err = nodebootstrap.Open(ctx, bootstrap); err != nil {
		return err
	}
	id.client, err = id.bootstrap.NewClient()
	return err
}

func joiner(name string, log *zap.Logger) nodebootstrap.Joiner {
	return nodebootstrap.Joiner{
		Name: name, TokenSource: `GatewayToken or "token create gateway"`,
		Client: certrotation.Profile{
			Holder: "gateway", CommonName: gatewayapi.UserPrefix + name, Signer: gatewayapi.Signer,
			Groups: func(crypto.PublicKey, *x509.Certificate) []string { return []string{agentapi.GatewayGroup} },
		},
		Check: func(ctx context.Context, c client.Client, _ bool) error {
			return awaitName(ctx, c, name, log)
		},
		Admit: func(context.Context, client.Client) error { return nil }, // a gateway has no object
	}
}

// awaitName checks the token, and waits while the name is in use. The signer would wait too, but could not report the reason.
func awaitName(ctx context.Context, c client.Client, name string, log *zap.Logger) error {
	inUse := gatewayapi.CheckToken(ctx, c, name)
	if !apierrors.IsAlreadyExists(inUse) {
		return inUse
	}
	log.Warn("the gateway's name is in use; waiting, in case the other gateway has just crashed",
		zap.Duration("timeout", nameTimeout), zap.Error(inUse))
	for deadline := time.Now().Add(nameTimeout); time.Now().Before(deadline) && rungroup.Sleep(ctx, gatewayapi.ReportInterval); {
		if err := gatewayapi.CheckToken(ctx, c, name); !apierrors.IsAlreadyExists(err) && ctx.Err() == nil {
			return err
		}
	}
	return errors.Join(inUse, ctx.Err())
}

// Client returns the client for [New] and for the route. It follows changes of the members, the certificate and the CA.
func (id *Identity) Client() client.Client { return id.client }

// Run renews the certificate, follows a rotation of the CA, and reports that the gateway is alive. It survives any outage of the control
// plane. When ctx is canceled, it tries for two seconds to report a graceful shutdown, and returns nil: cancel it after the last request.
// Otherwise it returns [ErrRevoked]. Run can be called only once.
//
// If an error stops the gateway, make it the cause of ctx, with context.WithCancelCause. The gateway then counts as lost.
func (id *Identity) Run(ctx context.Context) error {
	if id.ran.Swap(true) {
		return errors.New("gateway: Run was called before; call Join again")
	}
	g := rungroup.New(ctx)
	g.Go("certificate", id.bootstrap.Run)
	g.Go("reports", id.reportRunning)
	if err := g.Wait(); err != nil {
		return err
	}
	id.reportStop(ctx)
	return nil
}

func (id *Identity) reportRunning(ctx context.Context) error {
	failures := rungroup.NewFailures(id.log)
	for heardAt := time.Now(); ; {
		next := time.Now().Add(gatewayapi.ReportInterval)
		err := id.report(ctx, gatewayapi.Presence{Process: id.process})
		switch {
		case ctx.Err() != nil:
			return nil
		case apierrors.IsUnauthorized(err) && id.bootstrap.Rejected(ctx):
			return ErrRevoked
		case err == nil:
			heardAt = time.Now()
		}
		if err == nil || time.Since(heardAt) >= gatewayapi.Timeout/2 { // an election or a restart is not worth logging
			failures.Report("reporting to the control plane", err)
		}
		if !rungroup.Sleep(ctx, time.Until(next)) {
			return nil
		}
	}
}

func (id *Identity) reportStop(ctx context.Context) {
	stop := gatewayapi.Presence{Process: id.process, Stopped: true, Failed: !errors.Is(context.Cause(ctx), ctx.Err())}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopTimeout)
	defer cancel()
	var err error
	rungroup.Retry(ctx, func() bool {
		err = id.report(ctx, stop)
		return err == nil || isRejected(err)
	})
	if err != nil {
		id.log.Info("cannot report that the gateway stops, so it will count as lost", zap.Error(err))
	}
}

// report sends one report, with a deadline after which the client fails over to another member.
func (id *Identity) report(ctx context.Context, p gatewayapi.Presence) error {
	ctx, cancel := context.WithTimeout(ctx, gatewayapi.ReportInterval)
	defer cancel()
	return gatewayapi.Send(ctx, id.bootstrap.Client, &gatewayapi.Report{Presence: p})
}

// Close closes the connections and releases JoinConfig.DataDir. Call it after Run has returned.
func (id *Identity) Close() error {
	defer id.unlock()
	if id.bootstrap == nil {
		return nil
	}
	return id.bootstrap.Close()
}
