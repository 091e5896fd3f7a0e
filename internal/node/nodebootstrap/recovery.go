package nodebootstrap

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// resumeTimeout is how long the work on the disk waits for certificates from a control plane that responds.
const resumeTimeout = 10 * time.Second

// resume opens a directory that has joined before. It makes one attempt to get missing certificates, and fails only because of a control
// plane's response.
func (id *Identity) resume(ctx context.Context) error {
	complete := id.trusts() && id.cfg.Token == "" && id.own.Valid() && id.canServe()
	if complete {
		return nil
	}
	probing, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	err := id.probe(probing)
	switch {
	case err == nil:
		return id.resumeOnline(ctx)
	case isOutage(err) || probing.Err() != nil:
		return ctx.Err()
	case id.cfg.Token != "" && apierrors.IsUnauthorized(err): // only a start, never Run, replaces a revoked certificate
		id.own.Forget()
		return id.join(ctx, id.enrollOnce)
	case id.trusts():
		return nil
	case id.cfg.Token != "" && !id.own.Valid(): // nothing is left of its identity in another cluster
		return id.join(ctx, id.authenticate)
	}
	return err
}

// enrollOnce is bootstrap, except that a repeated call keeps the certificate that it has obtained.
func (id *Identity) enrollOnce(ctx context.Context) error {
	if id.own.Valid() {
		return id.admit(ctx)
	}
	return id.bootstrap(ctx)
}

func (id *Identity) resumeOnline(ctx context.Context) error {
	if id.cfg.Joiner.WorksOffline {
		limited, cancel := context.WithTimeout(ctx, resumeTimeout)
		defer cancel()
		_ = id.replaceCertificates(limited) // Run tries again, and logs why it fails
		return ctx.Err()
	}
	err := id.replaceCertificates(ctx)
	if isOutage(err) || errors.Is(err, context.DeadlineExceeded) || id.waitsOut(err) {
		return ctx.Err()
	}
	return err
}

// Run renews the certificates and follows the CAs and the control planes until ctx is canceled. Whenever the client certificate has
// expired, it first gets a new one. No renewal outlives the old certificate, since it would wait forever for a response that it may not
// read.
func (id *Identity) Run(ctx context.Context) error {
	for id.awaitAcceptance(ctx) {
		g := rungroup.New(ctx)
		g.Go("client certificate", func(ctx context.Context) error { return id.own.Run(ctx, id.Client) })
		if id.serving != id.own {
			g.Go("serving certificate", func(ctx context.Context) error { return id.serving.Run(ctx, id.Client) })
		}
		g.Go("control planes", id.followServers)
		if id.cfg.Joiner.WatchesServers {
			g.Go("changes of control planes", id.watchServers)
		}
		id.followTrust(g.Context())
		if err := g.Stop(); err != nil {
			return err
		}
		id.accepted = false
	}
	return nil
}

// awaitAcceptance retries until a control plane accepts the client certificate, or a new one. It reports whether ctx is still live.
func (id *Identity) awaitAcceptance(ctx context.Context) bool {
	failures := rungroup.NewFailures(id.cfg.Logger)
	began, reachable := time.Now(), false
	for !id.accepted && ctx.Err() == nil {
		probing, cancel := context.WithTimeout(ctx, syncTimeout)
		err := id.explain(id.probe(probing))
		cancel()
		step := "connecting to the cluster"
		if reachable != (err == nil) { // a long outage must not slow down the later retries
			began, reachable = time.Now(), err == nil
		}
		if reachable { // and the certificate is not revoked
			failures.Report(step, nil)
			step, err = "getting a certificate", id.replaceCertificates(ctx)
		}
		if ctx.Err() == nil {
			failures.Report(step, err)
		}
		if !id.accepted {
			rungroup.Sleep(ctx, id.retryDelay(began, err))
		}
	}
	return ctx.Err() == nil
}

// probe verifies a control plane and learns its time. It returns Unauthorized if the client certificate is revoked or its CA is retired,
// whether or not it has expired.
func (id *Identity) probe(ctx context.Context) (err error) {
	if !id.trusts() {
		if err := id.loadCA(ctx); err != nil {
			id.trust.Store(newTrust("", ""))
			return err
		}
	}
	c := id.Client
	if _, missing := id.own.Certificate(); missing != nil {
		if c, err = id.connect(https.Config{}); err != nil {
			return err
		}
		defer func() { _ = c.Close() }()
	}
	_, err = id.fetchTrust(ctx, c, id.servingCA())

	// The machine may have missed a whole rotation of the CA.
	if errors.As(err, new(x509.UnknownAuthorityError)) && id.cfg.HasCredential() && id.discoverTrust(ctx) == nil {
		_, err = id.fetchTrust(ctx, c, id.servingCA())
	}
	return err
}

// replaceCertificates replaces the certificates that are missing or have expired. A probe must just have succeeded.
func (id *Identity) replaceCertificates(ctx context.Context) error {
	if !id.own.Valid() {
		err := id.reenroll(ctx)
		if observe := id.cfg.Joiner.OnReenroll; observe != nil {
			observe(err)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", id.describeLoss(), err)
		}
		id.cfg.Logger.Info("this machine has a valid certificate again", zap.String("server", id.Client.Server()))
	}
	defer id.accept()
	ctx, cancel := context.WithTimeout(ctx, syncTimeout) // its renewal takes over from there
	defer cancel()
	return id.obtainServing(ctx)
}

// reenroll replaces a client certificate that is missing or has expired.
func (id *Identity) reenroll(ctx context.Context) error {
	if _, missing := id.own.Certificate(); missing == nil && id.cfg.Joiner.Client.Signer == agentapi.ClientSigner {
		// The expired certificate proves that this is the same agent. An earlier release ignores it, and uses the token.
		return id.enroll(ctx, https.Config{Certificate: id.own.Certificate})
	}
	if id.cfg.Token == "" {
		return id.missingToken()
	}
	return id.bootstrap(ctx)
}

func (id *Identity) describeLoss() string {
	cert, err := id.own.Certificate()
	if err != nil {
		return "the client certificate is missing or corrupt"
	}
	return "the client certificate was valid until " + cert.Leaf.NotAfter.Format(time.RFC3339)
}

func (id *Identity) canServe() bool {
	return id.serving == id.own || (id.serving.Valid() && slices.Equal(id.serving.Groups(), id.own.Groups()))
}

func (id *Identity) obtainServing(ctx context.Context) error {
	if id.canServe() {
		return nil
	}
	id.serving.Forget()
	return id.serving.Obtain(ctx, id.Client)
}

// accept records that a control plane has accepted the client certificate.
func (id *Identity) accept() {
	id.accepted = true
	select {
	case id.joined <- id.Client.Server():
	default:
	}
}

// explain adds the remedy to the error of a request for the cluster's CAs.
func (id *Identity) explain(err error) error {
	switch {
	case apierrors.IsUnauthorized(err):
		return fmt.Errorf("%w: restart with a new token from %s", err, id.cfg.Joiner.TokenSource)
	case errors.As(err, new(x509.UnknownAuthorityError)):
		return fmt.Errorf("the server belongs to another cluster than the certificates in %s: correct its address, "+
			"or remove that subdirectory and join with the server's CA hash and a token: %w", id.cfg.Dir, err)
	}
	return err
}

// Expired reports whether the client certificate is missing, or has expired by the control plane's clock as far as that is known.
func (id *Identity) Expired() bool { return !id.own.Valid() }
