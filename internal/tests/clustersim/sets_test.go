package clustersim_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

type unitSet = agent.Set[unitSpec]

var unitSets = kind.Must(agent.DefineSet[unitSpec](daemons.Kind(), "Pool"))

const (
	setName         = "daemon-pool" // see kindOf
	setReplicas     = 5
	setMinAvailable = 3

	replacedByRollout   = "available unit of a set deleted"
	replacedDuringFault = "available unit of a set deleted during a fault"
)

func TestSets(t *testing.T) {
	totals, done := runSeeds(t, cmp.Or(*seeds, 1), func(s *simulation) {
		f := newFleet(s)
		f.run(f.createSet, f.rollOut, f.injectFaultsIntoRollouts, f.checkSettles, f.deleteOtherUnits, f.rollOut, f.history.checkBindings)
	})
	require.Positive(t, totals[replacedByRollout])
	if done < effectSeeds {
		return
	}
	for _, name := range []string{replacedDuringFault, afterSuccessor, byMaxUnavailable, byMinAvailable} {
		require.Positive(t, totals[name], "%d seeds never covered: %s", done, name)
	}
}

func inSet(u *unit) bool { return u.Labels[agent.SetLabel] != "" }

func (f *fleet) createSet() {
	set := &unitSet{Spec: agent.SetSpec[unitSpec]{
		Replicas: new(int32(setReplicas)), MinAvailable: new(intstr.FromInt32(setMinAvailable)), MinReadySeconds: f.limits.minReadySeconds,
		MaxSurge: new(intstr.FromInt32(f.limits.surge)), MaxUnavailable: new(intstr.FromInt32(f.limits.unavailable)),
	}}
	set.Namespace, set.Name = "default", setName
	policy := agent.Policy{OnLost: pick(f.rand, agent.Move, agent.Stay, agent.Exclusive), GraceSeconds: 1}
	f.notef("the set has the limits %+v and the policy %v", f.limits, policy)
	set.Spec.Template.Spec = unitSpec{Lingers: true, Needs: agent.Needs{Resources: agent.Resources{"cpu": 1}, Policy: policy}}
	_, err := client.For(f.client(), unitSets).Create(f.ctx, set)
	f.must("create a set", err)
	f.eventually("the set becomes available", startBound, f.rolloutIsComplete)
}

// rollOut checks that a healthy fleet completes a rollout.
func (f *fleet) rollOut() {
	f.eventually("a rollout begins", startBound, func(ctx context.Context) error { return nextVersion(ctx, f.client()) })
	f.eventually("the rollout completes", settleBound, func(ctx context.Context) error {
		all, err := listUnits(ctx, f.client())
		for _, u := range all {
			if u.Spec.Needs.Busy {
				err = errors.Join(err, setBusy(ctx, f.client(), u, false))
			}
		}
		return errors.Join(err, f.rolloutIsComplete(ctx))
	})
}

func (f *fleet) rolloutIsComplete(ctx context.Context) error {
	set, err := client.For(f.client(), unitSets).Get(ctx, "default", setName)
	if err != nil {
		return err
	}
	s := set.Status
	if s.ObservedGeneration != set.Generation || !meta.IsStatusConditionTrue(s.Conditions, "Updated") || s.Replicas != setReplicas {
		return fmt.Errorf("the set has %d units and the conditions %v", s.Replicas, s.Conditions)
	}
	all, err := listUnits(ctx, f.client())
	for _, u := range all {
		active := inSet(u) && !u.Status.Ended()
		if active && (u.Spec.Version != set.Spec.Template.Spec.Version || !u.Status.Available()) {
			err = errors.Join(err, fmt.Errorf("%s is outdated or not available", describe(u)))
		}
	}
	return err
}

func nextVersion(ctx context.Context, c client.Client) error {
	_, err := client.For(c, unitSets).Mutate(ctx, "default", setName, func(set *unitSet) error {
		set.Spec.Template.Spec.Version++
		return nil
	})
	return err
}

func setBusy(ctx context.Context, c client.Client, u *unit, busy bool) error {
	u = daemons.Copy(u)
	u.Spec.Needs.Busy = busy
	_, err := client.For(c, daemons).Update(ctx, u)
	return err
}

// injectFaultsIntoRollouts changes the template and which units are busy, while other units compete with the set and preempt it.
func (f *fleet) injectFaultsIntoRollouts() {
	var user sync.WaitGroup
	defer user.Wait()
	ctx, cancel := context.WithCancel(f.ctx)
	defer cancel()
	r := rand.New(rand.NewPCG(f.seed, 3))
	user.Go(func() {
		for ; ctx.Err() == nil; f.pace(ctx, upTo(r, 2*time.Second)) {
			if proc := f.servers[r.IntN(len(f.servers))].running.Load(); proc != nil {
				one, cancel := context.WithTimeout(ctx, time.Second)
				_ = changeSet(one, proc.plane.Client(), r) // faults make it fail
				cancel()
			}
		}
	})
	f.injectFaults()
}

func changeSet(ctx context.Context, c client.Client, r *rand.Rand) error {
	if r.IntN(8) == 0 {
		return nextVersion(ctx, c)
	}
	page, err := client.For(c, daemons).List(ctx)
	if err != nil || len(page.Items) == 0 {
		return err
	}
	if u := pick(r, page.Items...); inSet(u) {
		return setBusy(ctx, c, u, !u.Spec.Needs.Busy)
	}
	return nil
}

func (f *fleet) deleteOtherUnits() {
	all, err := listUnits(f.ctx, f.client())
	f.must("list units", err)
	for _, u := range all {
		if !inSet(u) {
			f.must("delete "+u.Name, client.IgnoreNotFound(client.For(f.client(), kindOf(u)).Delete(f.ctx, u.Namespace, u.Name)))
		}
	}
}
