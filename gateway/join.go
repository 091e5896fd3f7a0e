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
	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/agentapi/gatewayapi"
	"github.com/keelson-dev/keelson/internal/certs/certrotation"
	"github.com/keelson-dev/keelson/internal/node/nodebootstrap"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// stopTimeout is how long a gateway that stops tries to report that.
const stopTimeout = 2 * time.Second

// ErrRevoked is returned by [Identity.Run] when the control plane will never accept the gateway's certificate again.
var ErrRevoked = errors.New("the gateway's certificate is revoked or its CA is retired: join again with a new token")

// Identity is the certificate of a gateway's process, and its connection to the control plane. Create it with [Join], Run it, and Close it.
//
// Its user is system:gateway:NAME, in the group keelson:gateways. Give that group a role, such as with app.RolePart.CanDial.
type Identity struct {
	bootstrap *nodebootstrap.Identity // its own client renews and reports
	client    client.Client           // has other connections, so that a failed report does not disturb requests
	log       *zap.Logger
	process   string
	unlock    func()
	ran       atomic.Bool
}

// JoinConfig describes a gateway and the cluster that it joins.
type JoinConfig struct {
	// Name is a DNS subdomain that no other running gateway has. It is required.
	Name string

	// DataDir holds the certificate, and is created. It is required, and one gateway can use it at a time.
	DataDir string

	// Servers are the URLs of one or more members, such as https://10.0.0.1:6443. The gateway discovers the others.
	Servers []string

	// CAHash identifies the cluster's CA, as the control plane's CAHash method returns it. It stays valid when the CA is rotated.
	CAHash string

	// Token is from the control plane's GatewayToken method. It is used only while DataDir holds no valid certificate.
	Token string

	// Dial opens the connections to the members. Nil means TCP, through HTTPS_PROXY if that is set.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)

	// Logger gets the failures to renew and to report. Nil discards them.
	Logger *zap.Logger
}

// Join waits until the control plane has issued the gateway's certificate. A later Join with the same DataDir loads it, and needs neither
// a token nor a reachable control plane. Only Join replaces a revoked certificate, with JoinConfig.Token.
//
// A first Join fails if no server responds, or if a member runs a release in which gateways cannot join. While another gateway runs
// under the name, it waits for up to two minutes, since that one may have just crashed.
func Join(ctx context.Context, cfg JoinConfig) (*Identity, error) {
	id := &Identity{log: cmp.Or(cfg.Logger, zap.NewNop()), process: rand.Text(), unlock: func() {}}
	if err := id.join(ctx, &cfg); err != nil {
		return nil, errors.Join(fmt.Errorf("gateway: Join: %w", err), id.Close())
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
		Dir: gatewayapi.CertificateDir(cfg.DataDir), Joiner: joiner(cfg.Name),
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

func joiner(name string) nodebootstrap.Joiner {
	return nodebootstrap.Joiner{
		Name: name, TokenSource: `GatewayToken or "token create gateway"`,
		Client: certrotation.Profile{
			Holder: "gateway", CommonName: gatewayapi.UserPrefix + name, Signer: gatewayapi.Signer,
			Groups: func(crypto.PublicKey, *x509.Certificate) []string { return []string{agentapi.GatewayGroup} },
		},
		Check: func(ctx context.Context, c client.Client, _ bool) error {
			err := gatewayapi.CheckToken(ctx, c)
			if isRejected(err) {
				return errors.New("the control plane runs an earlier release, which gateways cannot join: " +
					"upgrade all members, or give the gateway a kubeconfig")
			}
			return err
		},
		Admit: func(context.Context, client.Client) error { return nil }, // a gateway has no object
	}
}

// Client returns the client for [New] and for the route. It follows the members, the renewals and the CA.
func (id *Identity) Client() client.Client { return id.client }

// Run renews the certificate, follows a rotation of the CA, and reports that the gateway is alive. It outlasts any outage of the control
// plane. When ctx is canceled, it tries for two seconds to report an orderly stop, and returns nil: cancel it after the last request.
// Otherwise it returns [ErrRevoked]. An Identity runs once.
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
		case isRejected(err):
			err = fmt.Errorf("a member runs an earlier release, which does not affect requests: %w", err)
		}
		if err == nil || time.Since(heardAt) >= gatewayapi.Timeout/2 { // an election or a restart is no news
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

// report has a deadline, at which the client moves to another member.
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
