package agents

import (
	"context"
	"errors"
	"net/http"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/matching"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// deviceGrants keeps two units from getting one device. The zero value is ready for use.
//
// The statuses of units are the only record of which unit holds a device. A grant reads them consistently and then writes one, under a lock
// of its agent. That leaves the writes that arrive after a later grant has read:
//
//   - Writes of an earlier leader fail, because they are fenced by its Lease.
//   - Writes of an earlier process have either reached the store before this one started, or are lost.
//   - Writes of this process that have failed without a definite outcome are remembered here, until they can no longer succeed.
type deviceGrants struct {
	offered atomic.Bool // the scheduler has seen an offer with devices

	mu     sync.Mutex
	agents map[string]*agentGrants // only those that have users or unconfirmed grants
}

// agentGrants is the state of one agent.
type agentGrants struct {
	users       int           // goroutines that hold or await the lock; guarded by deviceGrants.mu
	locked      chan struct{} // has a value while unconfirmed is in use
	unconfirmed []grant
}

// grant is a write that gives devices to a unit. It can succeed only while the unit has this version.
type grant struct {
	kind    *declared
	unit    kind.Instance
	devices map[string][]string
}

// lock waits for exclusive access to the devices of an agent.
func (g *deviceGrants) lock(ctx context.Context, agentName string) (a *agentGrants, unlock func(), err error) {
	a = g.enter(agentName)
	select {
	case a.locked <- struct{}{}:
		return a, func() {
			<-a.locked
			g.leave(agentName, a)
		}, nil
	case <-ctx.Done():
		g.leave(agentName, a)
		return nil, nil, ctx.Err()
	}
}

func (g *deviceGrants) enter(agentName string) *agentGrants {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.agents == nil {
		g.agents = map[string]*agentGrants{}
	}
	a := g.agents[agentName]
	if a == nil {
		a = &agentGrants{locked: make(chan struct{}, 1)}
		g.agents[agentName] = a
	}
	a.users++
	return a
}

func (g *deviceGrants) leave(agentName string, a *agentGrants) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if a.users--; a.users == 0 && len(a.unconfirmed) == 0 {
		delete(g.agents, agentName)
	}
}

// settle revokes the unconfirmed grants that could succeed in addition to a new one for a unit. It returns the devices of the grants that
// it could not revoke.
func (a *agentGrants) settle(ctx context.Context, c client.Client, unit kind.Instance) (reserved []matching.Holding) {
	a.unconfirmed = slices.DeleteFunc(a.unconfirmed, func(g grant) bool {
		if g.isFor(unit) { // only one write of a version succeeds
			return false
		}
		if g.revoke(ctx, c) {
			return true
		}
		reserved = append(reserved, matching.Holding{Devices: g.devices})
		return false
	})
	return reserved
}

// record notes the outcome of a grant.
func (a *agentGrants) record(g grant, err error) {
	repeats := func(other grant) bool { return other.isFor(g.unit) && reflect.DeepEqual(other.devices, g.devices) }
	switch {
	case versionIsGone(err):
		a.unconfirmed = slices.DeleteFunc(a.unconfirmed, func(other grant) bool { return other.isFor(g.unit) })
	case !wasRejected(err) && !slices.ContainsFunc(a.unconfirmed, repeats):
		a.unconfirmed = append(a.unconfirmed, g)
	}
}

func (g grant) isFor(unit kind.Instance) bool {
	return g.unit.GetUID() == unit.GetUID() && g.unit.GetResourceVersion() == unit.GetResourceVersion()
}

// revoke changes the unit, and reports whether the grant has now either succeeded or never will. The version in the message ensures
// that the write is a change.
func (g grant) revoke(ctx context.Context, c client.Client) bool {
	message := "a write of the unit's devices was not confirmed at resourceVersion " + g.unit.GetResourceVersion()
	return versionIsGone(g.kind.view.Send(ctx, c, g.unit, unitstatus.Note{Message: message}))
}

// versionIsGone reports whether the result of an update proves that the object no longer has the version that was given.
func versionIsGone(err error) bool {
	return err == nil || apierrors.IsConflict(err) || apierrors.IsNotFound(err)
}

// wasRejected reports whether an error proves that a write has had no effect.
func wasRejected(err error) bool {
	var status apierrors.APIStatus
	if !errors.As(err, &status) {
		return false
	}
	code := status.Status().Code
	return code >= http.StatusBadRequest && code < http.StatusInternalServerError && code != http.StatusRequestTimeout
}
