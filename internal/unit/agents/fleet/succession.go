package fleet

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// predecessorAnnotation is on the Lease of an agent whose name may have belonged to another machine. It holds REVISION/MACHINE: the
// bindings with a fence up to that revision were made for the machine with that ID, which is empty if it is unknown. So no unit has to
// name its machine, and the rule also holds for the bindings of earlier releases.
const predecessorAnnotation = "agent.keelson.dev/predecessor"

func predecessorOf(l *coordinationv1.Lease) (revision int64, machine string) {
	number, machine, found := strings.Cut(l.Annotations[predecessorAnnotation], "/")
	if found {
		revision, _ = strconv.ParseInt(number, 10, 64) // only NotePredecessor writes it
	}
	return revision, machine
}

// NotePredecessor maintains predecessorAnnotation in a write of an agent's Lease, at the store's current revision. old may be nil.
func NotePredecessor(lease, old *coordinationv1.Lease, revision int64) {
	var value string
	switch {
	case old == nil && Live(lease): // the agent itself restores a Lease that was deleted
	case old == nil:
		value = fmt.Sprintf("%d/", revision)
	case Holder(old) != Holder(lease) && MachineOf(old) == "" && len(agentapi.StateOf(old).Runs) == 0:
		_, machine := predecessorOf(old) // the last holder never registered, so it has no bindings
		value = fmt.Sprintf("%d/%s", revision, machine)
	case Holder(old) != Holder(lease), MachineOf(old) != "" && MachineOf(old) != MachineOf(lease):
		value = fmt.Sprintf("%d/%s", revision, MachineOf(old))
	default:
		value = old.Annotations[predecessorAnnotation]
	}
	lease.Annotations = With(lease.Annotations, predecessorAnnotation, value)
}

// LastMachine returns the ID of the machine that has last registered under the name of a Lease, which is empty if it is unknown, and
// whether any has.
func LastMachine(l *coordinationv1.Lease) (machine string, registered bool) {
	if MachineOf(l) != "" || len(agentapi.StateOf(l).Features) > 0 {
		return MachineOf(l), true
	}
	_, machine = predecessorOf(l)
	return machine, machine != ""
}

// BoundToPredecessor reports whether a binding is not known to belong to the holder of a Lease. That is final once the Lease is live.
func BoundToPredecessor(l *coordinationv1.Lease, fence int64) bool {
	revision, machine := predecessorOf(l)
	return fence <= revision && (machine == "" || machine != MachineOf(l))
}

// OwnsBinding reports whether a binding to a name was made for the machine that has the name now.
func (p *Pool) OwnsBinding(ctx context.Context, id agentapi.ID, fence int64) (bool, error) {
	return Confirmed(func(opts ...client.Option) (bool, error) {
		lease, err := p.Leases().Get(ctx, agentapi.LeaseNamespace, id.Lease(), opts...)
		if err != nil {
			return true, client.IgnoreNotFound(err)
		}
		return Holder(lease) == id.Instance && !BoundToPredecessor(lease, fence), nil
	})
}

// heldSinceAnnotation is on the Lease of an agent, and holds a time since which no earlier holder of the name has been given a certificate.
// It outlasts the Lease's own times, which an expiry clears.
const heldSinceAnnotation = "agent.keelson.dev/held-since"

// HeldSince returns the zero time if release 896201d6 has let the Lease expire.
func HeldSince(l *coordinationv1.Lease) time.Time {
	if at := agentapi.TimeOf(l, heldSinceAnnotation); !at.IsZero() || l.Spec.AcquireTime == nil {
		return at
	}
	return l.Spec.AcquireTime.Time
}

// NoteHeldSince maintains heldSinceAnnotation in a write of an agent's Lease. old may be nil.
func NoteHeldSince(lease, old *coordinationv1.Lease) {
	var since time.Time
	switch {
	case old != nil && Holder(old) == Holder(lease):
		since = HeldSince(old)
	case old != nil && lease.Spec.AcquireTime != nil: // an agent cannot change the holder
		since = lease.Spec.AcquireTime.Time
	}
	if since.IsZero() {
		since = time.Now()
	}
	lease.Annotations = With(lease.Annotations, heldSinceAnnotation, since.UTC().Format(time.RFC3339))
}
