package restores

import (
	"context"
	"fmt"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitset"
)

// awaitsOrder returns why a unit may not get the data of a writer, or "". No time ends this wait: the unit's version may not understand
// the data, and only an operator knows. writer may be nil.
func (r *review) awaitsOrder(ctx context.Context, u *unit, writer *agentapi.DataWriter) (string, error) {
	switch {
	case writer == nil || !r.restore.Follows(writer.Revision):
		return "", nil
	case writer.Supersedes(u.Instance):
		return agentapi.LaterSpec(u.kind.Units.Singular, u.Instance), nil
	case !writer.OtherTemplate(u.Instance) || agentapi.TimeOf(u.Instance, agentapi.ContinuedAnnotation).After(writer.Created):
		return "", nil
	}
	set, err := u.readSet(ctx)
	if err != nil {
		return "", err
	}
	if set != nil {
		if ordered, err := unitset.OrdersTemplate(set, u.template(), writer); ordered || err != nil {
			return "", err
		}
		if current, _, err := unitset.CurrentTemplate(set); current == u.template() || err != nil {
			return u.kind.laterTemplate(set), err
		}
	}
	const text = "after the restore, its data is from a later template: it waits until its set's rollout replaces it, or run %q to go back"
	return fmt.Sprintf(text, agentapi.CommandFor("data continue", u.kind.Units.Singular, u.Instance)), nil
}

func (k *unitKind) laterTemplate(set kind.Instance) string {
	const text = "after the restore, its data is from a later template: apply the set's current manifest, or run %q to go back"
	return fmt.Sprintf(text, agentapi.CommandFor("rollout continue", k.Sets.Kind().Singular, set))
}

// replacementAwaitsOrder returns why a unit may not take the place and the data of a run, or "".
func (r *review) replacementAwaitsOrder(ctx context.Context, u *unit, h *run) (string, error) {
	data := u.status.Data()
	hasOtherData := data != nil && !r.restore.Follows(data.Generation) && !u.kind.PerAgent(u.Instance) // as after "data give-up"
	if !h.needs.Data.Keep || hasOtherData {
		return "", nil
	}
	return r.awaitsOrder(ctx, u, agentapi.AsDataWriter(h.Instance))
}

// runAwaitsOrder returns why only an order may stop a run, or "". next is the unit that replaces it, or nil.
func (r *review) runAwaitsOrder(ctx context.Context, h *run, next *unit) (string, error) {
	if next != nil && !next.unwanted() {
		if why, err := r.replacementAwaitsOrder(ctx, next, h); why == "" || err != nil || next.GetUID() == h.GetUID() {
			return why, err
		}
	}

	// This includes a run without a successor: the set's manifest may want a member or a machine that the backup does not.
	hasSet := h.set != nil && h.set.GetDeletionTimestamp() == nil
	keptBySet := hasSet && h.needs.Data.Keep && (h.ordered() || h.kind.PerAgent(h.Instance))
	if !keptBySet {
		return "", nil
	}
	current, _, err := unitset.CurrentTemplate(h.set)
	if err != nil {
		return "", err
	}
	if ordered, err := unitset.OrdersTemplate(h.set, current, agentapi.AsDataWriter(h.Instance)); ordered || err != nil {
		return "", err
	}
	return h.kind.laterTemplate(h.set), nil
}
