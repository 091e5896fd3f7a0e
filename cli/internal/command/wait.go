package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// waiter is the wait command.
type waiter struct {
	*remote
	selection
	conditions []string
	patience   time.Duration
}

// target is an object for which a command waits.
type target struct {
	query
	uid  types.UID // empty until it has been seen
	last *object   // its last known state; nil if it does not exist
}

func (p *Program) waitCommand() *cobra.Command {
	typ := p.exampleType()
	cmd := &cobra.Command{
		Use:   "wait (TYPE NAME... | TYPE/NAME... | TYPE -l SELECTOR | TYPE --all | -f FILE) --for=CONDITION",
		Short: "Wait until objects meet a condition",
		Long: `Wait until objects meet a condition, and fail as soon as one no longer can.
Unless its kind has conditions of its own, a unit has Ready, Complete, Failed, Canceled and Ended, and an agent has Ready.
The status of a unit or set does not count while it is about an earlier spec, or comes from a lost agent.`,
		Example: p.example(
			"$0 wait "+typ+"/report --for=jsonpath='{.status.phase}'=Succeeded",
			"$0 wait "+typ+" -l app=web --for=condition=Ready --timeout 5m",
			"$0 wait "+typ+"/web --for=delete"),
	}
	w := &waiter{}
	w.define(p.completeTypes(cmd))
	w.defineAll(cmd)
	cmd.Flags().StringArrayVar(&w.conditions, "for", nil, "the `condition`: "+goalForms+"; if repeated, all must hold")
	cmd.Flags().DurationVar(&w.patience, "timeout", 30*time.Second, "how long to wait; 0 means to check once, and a negative one a week")
	return p.connected(cmd, w.run)
}

// run waits for one object after another. Only the waiting is subject to --timeout, so each object is checked at least once.
func (w *waiter) run(ctx context.Context, r *remote, args []string) error {
	w.remote = r
	g, err := parseGoal(w.conditions)
	if err != nil {
		return err
	}
	if w.patience < 0 {
		w.patience = 7 * 24 * time.Hour
	}
	ctx, cancel := context.WithTimeout(ctx, w.patience+requestTimeout)
	defer cancel()
	waiting, stopWaiting := context.WithTimeout(ctx, w.patience)
	defer stopWaiting()

	queries, invalid := w.queries(ctx, r, args)
	targets, failed := w.targets(ctx, queries, g)
	awaitsCreation := func() bool { return g.created && len(targets) == 0 && invalid == nil && failed == nil }
	for awaitsCreation() && rungroup.Sleep(waiting, time.Second) {
		targets, failed = w.targets(ctx, queries, g)
	}
	if failed = errors.Join(invalid, failed); failed == nil && len(targets) == 0 && !g.deleted {
		return errors.New("no matching resources found")
	}
	return errors.Join(failed, forEach(ctx, targets, func(t target) error {
		g := g
		g.interpret = r.interpreterOf(t.resource.Kind)
		err := w.awaitGoal(waiting, &t, g)
		if err != nil && waiting.Err() != nil && ctx.Err() == nil {
			err = w.checkOnce(ctx, &t, g)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", t, err)
		}
		return r.done("%s condition met", t)
	}))
}

// targets returns the objects that exist now, and the named ones that need not exist.
func (w *waiter) targets(ctx context.Context, queries []query, g goal) (targets []target, _ error) {
	err := forEach(ctx, queries, func(q query) error {
		found, err := w.fetch(ctx, q)
		mayBeAbsent := q.name != "" && (g.created || g.deleted)
		if apierrors.IsNotFound(err) && mayBeAbsent {
			targets = append(targets, target{query: q})
			return nil
		}
		for _, item := range found.Rows {
			targets = append(targets, target{query: q.only(item.Object), uid: item.Object.GetUID(), last: item.Object})
		}
		return err
	})
	return targets, err
}

// checkOnce decides after the timeout, which may have passed while the command was waiting for another object.
func (w *waiter) checkOnce(ctx context.Context, t *target, g goal) error {
	obj, err := w.do(ctx, t.request(client.Get))
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("timed out after %s: %w", w.patience, err)
	}
	t.observe(obj)
	if unmet := g.unmet(t); unmet != "" {
		return fmt.Errorf("timed out after %s: %s", w.patience, unmet)
	}
	return nil
}

// observe records the state of the target's name, which is nil if no object has it.
func (t *target) observe(obj *object) {
	t.last = obj
	if t.uid == "" && obj != nil {
		t.uid = obj.GetUID()
	}
}

// awaitGoal returns nil once the target has met the goal.
func (r *remote) awaitGoal(ctx context.Context, t *target, g goal) error {
	if err := g.missedBy(t.last); err != nil || g.unmet(t) == "" {
		return err
	}
	var state *object
	isDecided := func() bool {
		t.observe(state)
		return g.unmet(t) == "" || (state == nil && !g.created) || g.missedBy(state) != nil
	}
	err := r.follow(ctx, t.query, func(changes result) bool {
		for _, change := range changes.Rows {
			state = change.Object
			t.observe(state)
			if g.unmet(t) == "" { // the final state of a deleted object counts too
				return true
			}
			if change.deleted {
				state = nil
			}
		}
		return isDecided()
	})
	if isDenied(err) {
		r.note("cannot watch %s, so polling instead: %v", t, err)
		err = poll(ctx, func() (_ bool, err error) {
			state, err = r.do(ctx, t.request(client.Get))
			switch {
			case err == nil || apierrors.IsNotFound(err):
				return isDecided(), nil
			case isTransient(err):
				return false, nil
			}
			return false, err
		})
	}
	if err == nil && g.unmet(t) != "" {
		return cmp.Or(g.missedBy(state), errors.New("it was deleted before it met the condition"))
	}
	return err
}

// isDenied reports whether the user or the resource lacks a request's verb.
func isDenied(err error) bool {
	return apierrors.IsForbidden(err) || apierrors.IsMethodNotSupported(err)
}
