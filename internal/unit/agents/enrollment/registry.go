package enrollment

import (
	"context"
	"crypto/x509"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/labels"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
	"github.com/keelson-dev/keelson/store"
)

// Registry has the pools that machines can join. It does not change once the API server runs.
type Registry struct {
	*fleet.Member
	Credentials Credentials
	Pools       map[string]*Pool // by resource
}

// Credentials are the control plane's certificates.
type Credentials interface {
	OnlyExpired(leaf *x509.Certificate) bool
	Lapsed(leaf *x509.Certificate) bool
	HasValidCertificate(ctx context.Context, user string) (bool, error)
	EndEnrollment(ctx context.Context, id agentapi.ID) (store.Op, error)
	CheckEnrollment(id agentapi.ID) error
}

// Pool is one kind of agents.
type Pool struct {
	*fleet.Pool
	Enroll        func(context.Context, agent.Enrollment) (agent.Decision, error) // may be nil
	EvictReserved func(ctx context.Context, successor agentapi.ID) error          // before a machine takes over a name
	TimeoutOf     func(ctx context.Context, name string) (time.Duration, error)   // until a silent agent is lost

	PrecedesRestore func(ctx context.Context, at time.Time) (bool, error)
}

// HasToken reports whether a user has authenticated with an agent token.
func HasToken(u *authn.User) bool {
	return slices.ContainsFunc(u.Groups, func(g string) bool { return strings.HasPrefix(g, agentapi.TokenGroupPrefix) })
}

// BelongsToAnother reports whether another instance has registered or claimed an object.
func BelongsToAnother(obj kind.Instance, id agentapi.ID) bool {
	owner := obj.GetAnnotations()[agentapi.InstanceAnnotation]
	return owner != "" && owner != id.Origin()
}

// MatchesReserved reports whether have includes the reserved labels of want.
func MatchesReserved(want, have labels.Set) bool {
	return labels.ValidatedSetSelector(agentapi.Reserved(want)).Matches(have)
}
