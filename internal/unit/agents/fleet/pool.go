package fleet

import (
	"context"
	"fmt"
	"time"

	"go.uber.org/zap"
	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/store"
)

// KeyPrefix begins the keys of agents in the store.
const KeyPrefix = "/keelson/agents/"

// Member holds the parts of the control plane that all pools use. Its fields are set before the API server runs.
type Member struct {
	Store  *store.Store
	Client client.Client // has full permissions
}

// Leases returns the client of Leases.
func (m *Member) Leases() client.Typed[*coordinationv1.Lease] {
	return client.For(m.Client, kind.Lease)
}

// Put writes a small key that agents need even while the store is full.
func (m *Member) Put(ctx context.Context, req store.PutRequest) error {
	_, err := m.Store.Txn(ctx, store.Txn{UseReserve: true, Then: []store.Op{{Put: &req}}})
	return err
}

// RestoredCluster returns the ID of a cluster that has ever been restored, or 0.
func (m *Member) RestoredCluster() uint64 {
	if at := m.Store.Position(); at.Revision >= store.RestoreBump {
		return at.ClusterID
	}
	return 0
}

// HeldBack marks the denial of a start as caused by a restore. The agent shows the reason in the unit's status.
func HeldBack(denial *apierrors.StatusError, why string) error {
	details := denial.ErrStatus.Details
	details.Causes = append(details.Causes, metav1.StatusCause{Type: agentapi.RestoredCause, Message: why})
	return denial
}

// Pool is the agents of one kind.
type Pool struct {
	*Member
	Kind     *kind.Kind
	Resource string // of Kind
	Timeout  time.Duration
	Offer    func(kind.Instance) (agent.Offer, error) // fails if the application's function panics
}

// LeaseName returns the name of an agent's Lease.
func (p *Pool) LeaseName(name string) string {
	return agentapi.ID{Resource: p.Resource, Name: name}.Lease()
}

// Env holds the state that the controllers of a pool share. A member has a new one for each controller.Manager.
type Env struct {
	Client   client.Client // writes only while this member leads
	Log      *zap.Logger
	Recorder *controller.Recorder
	Agents   *controller.Informer[kind.Instance]
	Leases   *controller.Informer[*coordinationv1.Lease]
}

// Confirmed asks the watch cache, and repeats a negative result with a consistent read: this member may be behind.
func Confirmed(check func(...client.Option) (bool, error)) (bool, error) {
	if ok, err := check(client.Cached()); ok || err != nil {
		return ok, err
	}
	return check()
}

// Catch is deferred, and turns a panic of one of the application's functions into an error.
func Catch(function string, err *error) {
	switch v := recover().(type) {
	case nil:
	case error:
		*err = fmt.Errorf("the application's function %s panicked: %w", function, v)
	default:
		*err = fmt.Errorf("the application's function %s panicked: %v", function, v)
	}
}

// UserOf converts a user from the form that the API uses in reviews, certificate requests and calls.
func UserOf[V ~[]string](name, uid string, groups []string, extra map[string]V) authn.User {
	user := authn.User{Name: name, UID: uid, Groups: groups}
	if len(extra) > 0 {
		user.Extra = map[string][]string{}
	}
	for key, values := range extra {
		user.Extra[key] = values
	}
	return user
}
