package agent

import (
	"context"
	"fmt"
	"sync/atomic"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/node/nodebootstrap"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// link is the state of the agent's relationship with the control plane. It is all that a binding sees of the agent. Join sets the plain
// fields.
type link struct {
	kind     *kind.Kind  // Config.Kind
	id       agentapi.ID // without the instance, which can change
	process  string      // see ExtendedStatus.Process
	identity *nodebootstrap.Identity
	events   *controller.Recorder
	shutdown shutdown
	oomKills atomic.Int64 // of all units, including those that have gone

	// Only the heartbeat goroutine sets these.
	session       atomic.Pointer[session] // nil until a heartbeat is acknowledged
	restored      atomic.Uint64           // the last agentapi.Acknowledgment.Restored
	announced     *latch                  // this process has written its Lease
	drainReported *latch                  // the Lease reports that the agent gives up its units
	tokenTerms    agentapi.Acknowledgment // see noteTokenTerms, which alone uses it

	// Any goroutine may set these for the heartbeat goroutine.
	exclusive    atomic.Int64          // how many Exclusive units are running
	leaseWanted  atomic.Pointer[latch] // see confirmLease
	stateChanged chan struct{}         // asks for a heartbeat

	runsChanged chan struct{} // wakes the arbiter
}

func (l *link) client() client.Client { return l.identity.Client }

// disconnected is like unreachable, but is also true while the agent waits for a new certificate.
func (l *link) disconnected(err error) bool {
	return unreachable(err) || (apierrors.IsUnauthorized(err) && !l.identity.Rejected(context.Background()))
}

// explainRejection returns ErrRemoved or ErrRevoked if a request has failed because the certificate will never work again, and otherwise
// the request's error.
func (l *link) explainRejection(ctx context.Context, err error) error {
	if !apierrors.IsUnauthorized(err) {
		return err
	}
	switch rejection := l.identity.Rejection(ctx); {
	case rejection == nil:
		return err
	case apierrors.HasStatusCause(rejection, agentapi.DeletedCause):
		return fmt.Errorf("%w: its object was deleted; to join again, restart it with a token", ErrRemoved)
	}
	return ErrRevoked
}

// confirmLease waits for a renewal of the Lease that begins after the call. In a clone, the renewal fails, which cancels the units'
// contexts.
func (l *link) confirmLease(ctx context.Context) {
	var renewed *latch
	for renewed == nil {
		l.leaseWanted.CompareAndSwap(nil, newLatch())
		renewed = l.leaseWanted.Load()
	}
	rungroup.Notify(l.stateChanged)
	await(ctx, renewed.done)
}

// warn records an event about an object of the kind k.
func (l *link) warn(k *kind.Kind, about kind.Instance, reason, message string) {
	l.events.Event(stamped(k, about), corev1.EventTypeWarning, reason, "%s", message)
}

// noteRestored follows each heartbeat, and makes the workers compare their units with a cluster that has just been restored.
//
// An informer does not suffice for that. If it was behind, the restore can undo a worker's write and return the unit to the very version
// that the informer has, so that there is no event.
func (a *Agent) noteRestored(cluster uint64) {
	if a.restored.Swap(cluster) == cluster {
		return
	}
	rungroup.Notify(a.runsChanged)
	for w := range a.workers {
		w.announceChange()
	}
}
