package clustersim_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

// The sets of TestData. See kindOf.
const (
	databaseName = "daemon-db"
	arrayName    = "daemon-array"
	warmPoolName = "daemon-warm"

	databaseSize = 3 // the least, unless it is scaled to 0
	giveUpAfter  = 30 * time.Second
)

func TestData(t *testing.T) {
	totals, done := runSeeds(t, cmp.Or(*seeds, testenv.Size[uint64](t, 1, 3)), func(s *simulation) {
		f := newFleet(s)
		f.data, f.user, f.faults, f.lifetime = newDataHistory(f), f.changeData, dataFaults, 0
		f.timeout = min(f.timeout, 8*time.Second) // well below giveUpAfter
		f.run(f.createDatabase, f.createGroups, f.injectFaultsIntoData, f.checkDataRecovers, f.checkDataIsRemoved, f.history.checkBindings)
	})
	require.Positive(t, totals[dataFound])
	if done < effectSeeds {
		return
	}
	for _, f := range dataFaults {
		require.Positive(t, totals[f.name], "%d seeds never covered: %s", done, f.name)
	}
	for _, name := range slices.Concat(dataEffects, groupEffects) {
		require.Positive(t, totals[name], "%d seeds never covered: %s", done, name)
	}
}

func (f *fleet) addSet(name string, spec agent.SetSpec[unitSpec], template unitSpec) {
	set := &unitSet{Spec: spec}
	set.Namespace, set.Name, set.Spec.Template.Spec = "default", name, template
	_, err := client.For(f.client(), unitSets).Create(f.ctx, set)
	f.must("create "+name, err)
}

func (f *fleet) createDatabase() {
	policy := agent.Policy{
		OnLost: pick(f.rand, agent.Move, agent.Stay, agent.Exclusive), Restart: pick(f.rand, "", agent.Always), GraceSeconds: 3,
		ReportsReady: true,
	}
	f.notef("the members have the policy %v", policy)
	needs := agent.Needs{Policy: policy, Data: agent.Data{Keep: true, GiveUpAfter: giveUpAfter}, Spread: []agent.Spread{{}}, Peers: true}
	f.addSet(databaseName, agent.SetSpec[unitSpec]{Ordered: true, Replicas: new(int32(databaseSize))}, unitSpec{Needs: needs, Lingers: true})
	if f.rand.IntN(4) > 0 { // otherwise the first backup knows of little data
		f.eventually("the database becomes available", startBound, f.databaseIsComplete)
	}
}

func (f *fleet) createGroups() {
	f.addSet(arrayName, agent.SetSpec[unitSpec]{Completions: new(int32(24)), Replicas: new(int32(2))}, unitSpec{Seconds: 10})
	f.addSet(warmPoolName, agent.SetSpec[unitSpec]{Spare: &agent.Spare{Units: intstr.FromInt32(1), Max: 4}}, unitSpec{})
	needs := agent.Needs{
		Gang: gangName, GangSize: 2, WholeGang: true, Spread: []agent.Spread{{Max: 1}},
		Policy: agent.Policy{OnLost: agent.Exclusive, GraceSeconds: 2},
	}
	for i := range needs.GangSize {
		u := newUnit("default", fmt.Sprint("job-gang-", i), unitSpec{Needs: needs, Lingers: i == 0})
		_, err := client.For(f.client(), jobs).Create(f.ctx, u)
		f.must("create "+u.Name, err)
	}
}

func (f *fleet) injectFaultsIntoData() {
	ctx, cancel := context.WithCancel(context.Background())
	f.processes.Go(func() { f.data.measureLosses(ctx) })
	f.data.stopMeasuring = cancel
	context.AfterFunc(f.ctx, cancel)
	f.injectFaults()
	f.data.checkNothingVanished()
}

// checkDataRecovers checks that every unit runs again, on its latest data, and that the database can still roll out.
func (f *fleet) checkDataRecovers() {
	f.calm.Store(true)
	f.eventually("the database has its size", startBound, func(ctx context.Context) error { return f.scale(ctx, f.client(), databaseSize) })
	recovered := func(ctx context.Context) error {
		f.reviveAgents()
		if err := errors.Join(f.agentsReady(ctx), f.schedulerRuns(ctx)); err != nil {
			return err
		}
		return errors.Join(f.goBack(ctx), f.helpUnits(ctx), f.databaseIsComplete(ctx), f.phasesMatch(ctx), f.data.runsAreCurrent())
	}
	// The members of a lost machine wait for each other.
	f.eventually("all units recover", settleBound+2*giveUpAfter, recovered)
	f.eventually("a rollout begins", startBound, func(ctx context.Context) error { return rollOutDatabase(ctx, f.client()) })
	f.eventually("the rollout completes", settleBound, recovered)
	f.eventually("the array completes", settleBound, f.arrayIsComplete)
	f.data.stopMeasuring()
}

// helpUnits does what only an operator can: it resumes units, and gives up data that is gone if no timer will, or whose owner a
// restore has lost. It returns an error unless all units outside of the array are available.
func (f *fleet) helpUnits(ctx context.Context) error {
	all, err := listUnits(ctx, f.client())
	noMember := !slices.ContainsFunc(all, func(u *unit) bool { return isMember(u) && u.Status.Available() })
	for _, u := range all {
		if u.Status.Available() || u.Labels[agent.SetLabel] == arrayName {
			continue
		}
		err = errors.Join(err, fmt.Errorf("%s is not available: %s; its data is %+v", describe(u), u.Status.Message, u.Status.Data()))
		needs := u.Spec.Needs
		needsOperator := needs.Data.GiveUpAfter == 0 || (isMember(u) && noMember)
		switch {
		case needs.Suspended:
			u = kindOf(u).Copy(u)
			u.Spec.Needs.Suspended = false
			_, _ = client.For(f.client(), kindOf(u)).Update(ctx, u) // it is repeated
		case needsOperator && f.data.isGone(u), f.data.awaitsDecision(u):
			_ = f.giveUp(ctx, f.client(), u) // likewise
		}
	}
	return err
}

func (f *fleet) databaseIsComplete(ctx context.Context) error {
	set, err := client.For(f.client(), unitSets).Get(ctx, "default", databaseName)
	if err != nil {
		return err
	}
	s := set.Status
	updated := s.ObservedGeneration == set.Generation && meta.IsStatusConditionTrue(s.Conditions, "Updated")
	if !updated || s.Replicas != databaseSize || s.AvailableReplicas != databaseSize {
		return fmt.Errorf("the database has %d members, %d available, and the conditions %v", s.Replicas, s.AvailableReplicas, s.Conditions)
	}
	return nil
}

func (f *fleet) arrayIsComplete(ctx context.Context) error {
	set, err := client.For(f.client(), unitSets).Get(ctx, "default", arrayName)
	if err == nil && !meta.IsStatusConditionTrue(set.Status.Conditions, "Complete") {
		err = fmt.Errorf("it has %+v and the conditions %v", set.Status.Array, set.Status.Conditions)
	}
	return err
}

// checkDataIsRemoved deletes the database and all units with data. That must remove what the units use, and nothing of the members.
func (f *fleet) checkDataIsRemoved() {
	own := f.data.usedByOwnUnits()
	f.must("delete the database", client.For(f.client(), unitSets).Delete(f.ctx, "default", databaseName))
	f.eventually("the data of deleted units is removed", settleBound, func(ctx context.Context) error {
		all, err := listUnits(ctx, f.client())
		for _, u := range all {
			if u.Spec.Needs.Data.Keep {
				err = errors.Join(err, f.deleteUnit(ctx, f.client(), u), fmt.Errorf("%s exists", describe(u)))
			}
		}
		for _, d := range own {
			if d.exists() {
				err = errors.Join(err, fmt.Errorf("%s exists", d))
			}
		}
		return err
	})
	f.sleep(f.timeout) // for any further order
	f.data.checkNothingVanished()
}
