package certrotation

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"time"

	"go.uber.org/zap"
	certificatesv1 "k8s.io/api/certificates/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// The interval at which a pending request is polled. It doubles each time.
const (
	firstLook = 50 * time.Millisecond
	lastLook  = 5 * time.Second
)

// patience is the time after which a request that still awaits approval is logged.
const patience = 10 * time.Second

// retry is the longest pause after a failed renewal. A third of the certificate's lifetime is available for retries.
const retry = time.Minute

// clockCheck is how often Run checks the wall clock, which may jump while a timer runs.
const clockCheck = time.Minute

// Run renews the certificate after two thirds of its lifetime, and returns nil when ctx is canceled. It also renews a
// serving certificate that is not valid yet. It keeps such a client certificate: if it is the current time that is wrong,
// a new one would expire when the clock is corrected, and the node could not authenticate to renew it.
func (c *Certificate) Run(ctx context.Context, cl client.Client) error {
	behind := false // this clock is behind the signer's, so a new certificate would not be valid yet either
	for {
		var due time.Duration // immediately, if there is no certificate
		if cert := c.current.Load(); cert != nil {
			early := c.profile.serves() && c.profile.Now().Before(cert.Leaf.NotBefore)
			if behind = behind && early; behind || !early {
				due = renewAt(cert).Sub(c.profile.Now())
			}
		}
		if due <= 0 {
			if err := c.Obtain(ctx, cl); err == nil {
				behind = c.profile.Now().Before(c.current.Load().Leaf.NotBefore)
			} else if ctx.Err() == nil {
				c.renewErrors.Add(1)
				c.log.Warn("the "+c.profile.Holder+"'s certificate could not be renewed", zap.String("file", c.profile.file()), zap.Error(err))
			}
			due = retry
			if cert := c.current.Load(); cert != nil && c.Valid() {
				due = min(due, max(Lifetime(cert.Leaf)/20, time.Second))
			}
		}
		if !rungroup.Sleep(ctx, min(due, clockCheck)) {
			return nil
		}
	}
}

// Obtain generates a new key, creates a CertificateSigningRequest for it and stores the issued certificate. It blocks
// until the certificate is issued, ctx is done, or the request is denied, fails or is deleted. The returned error wraps
// any API error.
func (c *Certificate) Obtain(ctx context.Context, cl client.Client) error {
	var own *x509.Certificate
	if cert := c.own.current.Load(); cert != nil {
		own = cert.Leaf
	}
	unlock, err := c.lock(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	key, err := newKey()
	if err != nil {
		return err
	}
	name, err := c.request(ctx, cl, metav1.ObjectMeta{GenerateName: c.profile.Holder + "-csr-"}, key, own)
	if err != nil {
		return err
	}
	status, err := c.wait(ctx, cl, name)
	if err != nil {
		return err
	}
	return c.keep(status.Certificate, key.pem)
}

func (c *Certificate) lock(ctx context.Context) (unlock func(), _ error) {
	select {
	case c.obtaining <- struct{}{}:
		return func() { <-c.obtaining }, nil
	case <-ctx.Done():
		return nil, fmt.Errorf("identity: an earlier certificate request is still waiting: %w", ctx.Err())
	}
}

// request creates a CertificateSigningRequest. own is for Profile.Groups.
func (c *Certificate) request(ctx context.Context, cl client.Client, meta metav1.ObjectMeta, key privateKey, own *x509.Certificate,
) (name string, _ error) {
	groups := c.profile.Groups(key.signer.Public(), own)
	template := &x509.CertificateRequest{Subject: pkix.Name{CommonName: c.profile.CommonName, Organization: groups}}
	usage := certificatesv1.UsageClientAuth
	if c.profile.serves() {
		template.DNSNames, usage = []string{c.profile.DNSName}, certificatesv1.UsageServerAuth
	}
	der, err := x509.CreateCertificateRequest(rand.Reader, template, key.signer)
	if err != nil {
		return "", fmt.Errorf("identity: create a certificate request: %w", err)
	}
	asked, err := client.For(cl, kind.CertificateSigningRequest).Create(ctx, &certificatesv1.CertificateSigningRequest{
		ObjectMeta: meta,
		Spec: certificatesv1.CertificateSigningRequestSpec{
			Request: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der}), SignerName: c.profile.Signer,
			Usages: []certificatesv1.KeyUsage{certificatesv1.UsageDigitalSignature, usage},
		},
	})
	if err != nil {
		return "", fmt.Errorf("identity: request a certificate: %w", err)
	}
	return asked.Name, nil
}

// deniedError means that a request will never get a certificate.
type deniedError struct{ error }

func (e deniedError) Unwrap() error { return e.error }

// wait polls a request until it is decided.
func (c *Certificate) wait(ctx context.Context, cl client.Client, name string) (*certificatesv1.CertificateSigningRequestStatus, error) {
	began, told := time.Now(), false
	accepted := began // when the credentials were last accepted
	var last, held error
	var reason string
	for look := firstLook; ; look = min(2*look, lastLook) {
		if !rungroup.Sleep(ctx, look) {
			if held != nil {
				return nil, fmt.Errorf("identity: %w: %w", held, context.Cause(ctx))
			}
			if last == nil {
				last = context.Cause(ctx)
			}
			return nil, fmt.Errorf("identity: the certificate request %s is still pending; "+
				"approve it with kubectl certificate approve %s: %w", name, name, last)
		}
		req, err := client.For(cl, kind.CertificateSigningRequest).Get(ctx, "", name)
		if !apierrors.IsUnauthorized(err) {
			accepted = time.Now()
		} else if time.Since(accepted) > retry {
			return nil, fmt.Errorf("identity: wait for the certificate request %s: %w", name, err)
		}
		if err != nil {
			if client.IgnoreNotFound(err) == nil {
				return nil, fmt.Errorf("identity: the certificate request was deleted before a certificate was issued: %w", err)
			}
			last = err // another control plane may take over from one that stops
			continue
		}
		last = nil
		var displaced string
		for _, cond := range req.Status.Conditions {
			if cond.Type == agentapi.DisplacedCondition {
				displaced = cond.Message
			}
		}
		for _, cond := range req.Status.Conditions {
			if cond.Type == certificatesv1.CertificateDenied || cond.Type == certificatesv1.CertificateFailed {
				message := fmt.Sprintf("identity: the certificate request %s is %s: %s %s", name, cond.Type, cond.Reason, cond.Message)
				return nil, deniedError{agentapi.ReadDenial(message, displaced)}
			}
			if cond.Type == agentapi.HeldCondition && (held == nil || cond.Message != reason) {
				told, reason = true, cond.Message
				held = fmt.Errorf("the enrollment %s is held for approval (%s)", name, cmp.Or(reason, "no reason was given"))
				c.log.Warn("this agent's enrollment is held; waiting for approval", zap.String("reason", reason),
					zap.String("command", "enrollment approve "+name))
			}
		}
		if len(req.Status.Certificate) > 0 {
			return &req.Status, nil
		}
		if !told && time.Since(began) > patience {
			told = true
			c.log.Warn("a certificate request of this "+c.profile.Holder+" is waiting for approval", zap.String("command", "kubectl certificate approve "+name))
		}
	}
}
