package plane

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/labels"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/audit"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authn/bootstrap"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/plane/clusterpki"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/agents"
	"github.com/keelson-dev/keelson/internal/unit/agents/enrollment"
)

func (c *Core) AgentToken(ctx context.Context, k *kind.Kind, valid time.Duration, limits agentapi.TokenLimits) (string, error) {
	switch {
	case !c.agents.Has(k):
		return "", fmt.Errorf("keelson: AgentToken: %v is not the Kind of one of Config.Agents", k)
	case valid < time.Second:
		return "", fmt.Errorf("keelson: AgentToken: a token for %s: want how long agents may join with it, such as time.Hour", valid)
	}
	if err := limits.Validate(k.String()); err != nil {
		return "", fmt.Errorf("keelson: AgentToken: %w: %w", clusterpki.ErrInvalid, err)
	}
	if err := c.Ready(ctx); err != nil {
		return "", err
	}
	group, data := agentapi.TokenGroup(k.String()), map[string][]byte{}
	if !limits.IsZero() || slices.ContainsFunc(c.cfg.Agents, func(a agents.Config) bool { return a.Kind.Is(k) && a.Enroll != nil }) {
		group += agentapi.LimitedSuffix
		data[agentapi.LimitsKey], _ = json.Marshal(limits) // cannot fail
	}
	token, err := c.Objects.NewToken(ctx, group, valid, data)
	if err != nil {
		return "", fmt.Errorf("keelson: AgentToken: %w", err)
	}
	return token, nil
}

// joinAuthenticator identifies the machines that ask for a certificate and have no valid one.
func (c *Core) joinAuthenticator(self client.Client) authn.Authenticator {
	tokens := authn.Union(bootstrap.Tokens(self), c.credentialAuthenticator())
	return authn.Union(c.agents.Enrollment.ExpiredAuthenticator(tokens), tokens)
}

func (c *Core) newEnrollments() *enrollment.Enrollments {
	isNewer := func(ctx context.Context, requester, user string) (bool, error) {
		return c.tokenIsNewer(ctx, requester, c.Credentials.RevokedAt(user))
	}
	return &enrollment.Enrollments{
		Registry: &c.agents.Enrollment, Log: c.log, Authority: c.Credentials, Validity: c.cfg.CertificateLifetime, TokenIsNewer: isNewer,
	}
}

func (c *Core) HeldEnrollments(ctx context.Context) ([]agent.HeldEnrollment, error) {
	if err := c.Ready(ctx); err != nil {
		return nil, err
	}
	return c.enrollments.Held(ctx)
}

func (c *Core) DecideEnrollment(ctx context.Context, id string, d agent.Decision) error {
	cr, err := c.credentials(ctx)
	if err == nil {
		err = cr.Refresh(ctx) // for the revocations
	}
	if err != nil {
		return err
	}
	return c.enrollments.Resolve(ctx, id, d)
}

// serveEnrollments lists and decides the held enrollments.
func (c *Core) serveEnrollments(w http.ResponseWriter, r *http.Request, user authn.User) (any, error) {
	ctx := r.Context()
	id, single := strings.CutPrefix(r.URL.Path, adminapi.EnrollmentsPath+"/")
	if !single {
		held, err := c.HeldEnrollments(ctx)
		return adminapi.List[agent.HeldEnrollment]{Items: held}, err
	}
	var d agent.Decision
	if err := decodeStrictly(w, r, &d); err != nil {
		return nil, err
	}
	if err := c.DecideEnrollment(ctx, id, d); err != nil {
		return nil, err
	}
	c.record(r, user, "decided an enrollment: "+string(d.Verdict), "enrollment", id)
	audit.Annotate(ctx, "keelson.dev/verdict", string(d.Verdict))
	audit.Annotate(ctx, "keelson.dev/labels", labels.Set(d.Labels).String())
	return success(), nil
}
