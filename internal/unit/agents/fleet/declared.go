package fleet

import (
	"context"
	"time"

	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitset"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// Declared is a kind of units whose whole life cycle the control plane manages.
type Declared struct {
	*Pool
	Units  *kind.Kind
	Status func(unit any) *agent.UnitStatus              // only for reading
	Needs  func(unit kind.Instance) (agent.Needs, error) // fails if the application's function panics
	Sets   *unitset.Sets                                 // nil if it has none

}

// InSet reports whether a set controls a unit.
func (d *Declared) InSet(unit kind.Instance) bool { return d.Sets != nil && d.Sets.Controls(unit) }

// SetUID returns the UID of the set that controls a unit, or "".
func (d *Declared) SetUID(unit kind.Instance) types.UID {
	if !d.InSet(unit) {
		return ""
	}
	return controller.OwnerOf(unit).UID
}

// ReadSet returns the set with a name and a UID, or nil if there is none.
func (d *Declared) ReadSet(ctx context.Context, namespace, name string, uid types.UID) (kind.Instance, error) {
	if d.Sets == nil || name == "" {
		return nil, nil
	}
	set, err := client.For(d.Client, kind.Untyped(d.Sets.Kind())).Get(ctx, namespace, name)
	if err != nil || set.GetUID() != uid {
		return nil, client.IgnoreNotFound(err)
	}
	return set, nil
}

// PerAgent reports whether a unit belongs to a set that has one on each agent.
func (d *Declared) PerAgent(unit kind.Instance) bool {
	return d.InSet(unit) && unit.GetAnnotations()[agentapi.AgentAnnotation] != ""
}

// ReplacedBySet reports whether a set moves a unit by replacing it. The unit of an array returns to the queue instead.
func (d *Declared) ReplacedBySet(unit kind.Instance) bool {
	return d.InSet(unit) && !agentapi.InArray(unit.GetAnnotations())
}

// Holders returns the units that hold resources of an agent, by a consistent read. An empty namespace means all.
func (d *Declared) Holders(ctx context.Context, namespace, agentName string) ([]kind.Instance, error) {
	bound := fields.OneTermEqualSelector(agentapi.UnitField, agentName)
	for _, ended := range []agent.Phase{agent.Succeeded, agent.Failed, agent.Canceled} {
		bound = fields.AndSelectors(bound, fields.OneTermNotEqualSelector(agentapi.PhaseField, string(ended)))
	}
	page, err := client.For(d.Client, kind.Untyped(d.Units)).List(ctx, client.InNamespace(namespace), client.Fields(bound))
	return page.Items, err
}

// OwnWrite marks the context of the writes that need no guard. The application's controllers act as the same user.
type OwnWrite struct{}

// Advance applies events to a unit, and writes its status if they change it. It fails if the unit has changed meanwhile.
func (d *Declared) Advance(ctx context.Context, c client.Client, unit kind.Instance, events ...unitstatus.Event) (agent.UnitStatus, error) {
	s := d.Status(unit)
	next, err := unitstatus.Apply(*s, time.Now(), events...)
	if err != nil || unitstatus.Equal(s, &next) {
		return next, err
	}
	_, err = client.For(c, kind.Untyped(d.Units)).UpdateStatus(context.WithValue(ctx, OwnWrite{}, true), d.withStatus(unit, next))
	return next, err
}

// SendRequest returns the write that Send would make, for a transaction. The transaction's context must have OwnWrite.
func (d *Declared) SendRequest(c client.Client, unit kind.Instance, events ...unitstatus.Event) (*client.Request, error) {
	next, err := unitstatus.Apply(*d.Status(unit), time.Now(), events...)
	if err != nil {
		return nil, err
	}
	return client.For(c, kind.Untyped(d.Units)).UpdateStatusRequest(d.withStatus(unit, next)), nil
}

// withStatus returns a copy of a unit for a write. It is shallow, since a client does not modify what it sends.
func (d *Declared) withStatus(unit kind.Instance, status agent.UnitStatus) kind.Instance {
	unit = kind.Shallow(unit)
	*d.Status(unit) = status
	return unit
}

// Send is Advance for a caller that does not need the new status.
func (d *Declared) Send(ctx context.Context, c client.Client, unit kind.Instance, events ...unitstatus.Event) error {
	_, err := d.Advance(ctx, c, unit, events...)
	return err
}

// Evict requests the end of a unit's binding, unless it has a later binding. check can reject the current unit.
func (d *Declared) Evict(ctx context.Context, c client.Client, victim kind.Instance, reason, message string,
	check func(kind.Instance) error,
) error {
	fence := d.Status(victim).Fence // 0 if the scheduler has not seen its own binding yet
	ctx = context.WithValue(ctx, OwnWrite{}, true)
	units := client.For(c, kind.Untyped(d.Units))
	_, err := units.MutateStatus(ctx, victim.GetNamespace(), victim.GetName(), func(unit kind.Instance) error {
		if s := d.Status(unit); unit.GetUID() == victim.GetUID() && (fence == 0 || s.Fence == fence) {
			if err := check(unit); err != nil {
				return err
			}
			next, err := unitstatus.Apply(*s, time.Now(), unitstatus.Evict{Reason: reason, Message: message})
			*s = next
			return err
		}
		return nil
	})
	return client.IgnoreNotFound(err)
}
