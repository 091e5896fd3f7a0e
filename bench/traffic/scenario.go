package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

const progressInterval = 10 * time.Second

type scenario struct {
	name string
	aim  time.Duration // for the longest delay; 0 means none
	run  func(*trial, context.Context) error
}

func scenarios() []scenario {
	return []scenario{
		{"rest", 0, (*trial).rest},
		{"rollout", 0, (*trial).rollout},
		{"scale-down", 0, (*trial).scaleDown},
		{"restart", 0, func(t *trial, ctx context.Context) error { return t.inTurn(ctx, t.restart) }},
		{"freeze", 3 * time.Second, func(t *trial, ctx context.Context) error { return t.inTurn(ctx, t.freeze) }},
		{"quorum-kill", 15 * time.Second, func(t *trial, ctx context.Context) error { return t.without(ctx, t.byRole[1:], t.crash) }},
		{"quorum-freeze", 15 * time.Second, func(t *trial, ctx context.Context) error { return t.without(ctx, t.byRole[:2], t.freeze) }},
		{"drain", 0, (*trial).drain}, // last, since it leaves an agent without units
	}
}

// trial is one run of a scenario.
type trial struct {
	*site
	name    string
	byRole  []*process // the members, with the leader at the start of the trial first
	units   []*app     // at its start
	stopped []string   // the placements of those that the scenario has stopped on purpose
	tally   tally
	users   map[*process]*users
}

// observe runs a scenario with users at every gateway.
func (s *site) observe(ctx context.Context, sc scenario) (_ result, err error) {
	t := &trial{site: s, name: sc.name, tally: tally{log: s.progress}, users: map[*process]*users{}}
	if t.byRole, err = s.awaitMembers(ctx); err != nil {
		return result{}, err
	}
	if t.units, err = s.awaitUnits(ctx, replicas, anyUnit); err != nil {
		return result{}, err
	}
	var placements []string
	for _, a := range t.units {
		placements = append(placements, placement(a))
	}
	s.progress.Printf("%s: %s leads, and the units are %s", sc.name, t.byRole[0].Name, placements)
	t.arrive(ctx, s.members)
	if err = t.rest(ctx); err == nil {
		err = sc.run(t, ctx)
	}
	t.leave(s.members)
	return t.tally.snapshot().excusing(t.stopped), cmp.Or(err, ctx.Err())
}

func (t *trial) arrive(ctx context.Context, members []*process) {
	for _, m := range members {
		t.users[m] = startUsers(ctx, m.Gateway, t.rate, t.network.internet.dial, &t.tally)
	}
}

func (t *trial) leave(members []*process) {
	for _, m := range members {
		t.users[m].leave()
	}
	for _, m := range members {
		t.users[m].wait()
	}
}

func (t *trial) rest(ctx context.Context) error { return t.hold(ctx, t.settle) }

// hold waits, and shows the progress.
func (t *trial) hold(ctx context.Context, d time.Duration) error {
	for ; d > progressInterval && rungroup.Sleep(ctx, progressInterval); d -= progressInterval {
		t.progress.Printf("%s: so far, %s", t.name, t.tally.snapshot())
	}
	rungroup.Sleep(ctx, d)
	return ctx.Err()
}

func (t *trial) rollout(ctx context.Context) error {
	if err := t.patchSet(ctx, `{"template":{"spec":{"version":1}}}`); err != nil {
		return err
	}
	return t.awaitChange(ctx, replicas, func(a *app) bool { return a.Spec.Version == 1 })
}

func (t *trial) scaleDown(ctx context.Context) error {
	for _, n := range []int{replicas / 2, replicas} {
		if err := t.patchSet(ctx, fmt.Sprintf(`{"replicas":%d}`, n)); err != nil {
			return err
		}
		if err := t.awaitChange(ctx, n, anyUnit); err != nil {
			return err
		}
	}
	return nil
}

func (t *trial) drain(ctx context.Context) error {
	name := t.units[0].Status.Agent
	patch := fmt.Appendf(nil, `{"metadata":{"labels":{%q:"true"}}}`, agentapi.EvacuateLabel)
	if _, err := client.For(t.admin, machines).Patch(ctx, "", name, types.MergePatchType, patch); err != nil {
		return err
	}
	return t.awaitChange(ctx, replicas, func(a *app) bool { return a.Status.Agent != name })
}

func (t *trial) patchSet(ctx context.Context, spec string) error {
	_, err := client.For(t.admin, appSets).Patch(ctx, namespace, setName, types.MergePatchType, []byte(`{"spec":`+spec+`}`))
	return err
}

// awaitChange waits for the end of a planned change, and notes the units that it has stopped.
func (t *trial) awaitChange(ctx context.Context, n int, wanted func(*app) bool) error {
	now, err := t.awaitUnits(ctx, n, wanted)
	if err != nil {
		return err
	}
	for _, old := range t.units {
		if !slices.ContainsFunc(now, func(a *app) bool { return placement(a) == placement(old) }) {
			t.stopped = append(t.stopped, placement(old))
		}
	}
	return t.rest(ctx)
}

// absence takes a member away, and returns when it is ready again.
type absence func(context.Context, *process) error

func (t *trial) inTurn(ctx context.Context, away absence) error {
	for _, m := range t.byRole {
		if _, err := t.awaitMembers(ctx); err != nil {
			return err
		}
		if err := t.without(ctx, []*process{m}, away); err != nil {
			return err
		}
	}
	return nil
}

// without takes members away at the same time.
func (t *trial) without(ctx context.Context, members []*process, away absence) (err error) {
	t.leave(members)
	results := make(chan error)
	for _, m := range members {
		t.progress.Printf("%s: %s goes away", t.name, m.Name)
		go func() { results <- away(ctx, m) }()
	}
	for range members {
		err = errors.Join(err, <-results)
	}
	if err != nil {
		return err
	}
	t.progress.Printf("%s: all members are back", t.name)
	t.arrive(ctx, members)
	return t.rest(ctx)
}

func (t *trial) restart(ctx context.Context, m *process) error {
	if _, err := call[none](ctx, m.running, "Stop", none{}); err != nil {
		return err
	}
	m.kill()
	return m.start(ctx)
}

func (t *trial) crash(ctx context.Context, m *process) error {
	m.kill()
	if err := t.hold(ctx, t.outage); err != nil {
		return err
	}
	return m.start(ctx)
}

func (t *trial) freeze(ctx context.Context, m *process) error {
	if err := errors.Join(m.signal(syscall.SIGSTOP), t.hold(ctx, t.outage), m.signal(syscall.SIGCONT)); err != nil {
		return err
	}
	_, err := t.awaitMembers(ctx)
	return err
}
