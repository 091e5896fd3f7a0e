package scheduler_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/scheduler"
)

// brokenGang returns a pool with a gang of three that fills it. The last member cannot be bound until the fault is stopped.
func brokenGang(t *testing.T) (p *pool, members []string, fault *controllertest.Injection) {
	p = newPool(t)
	p.addRunner("r", runnerSpec{Slots: 3})
	members = p.addGang(3, buildSpec{Slots: 1})
	fault = p.cp.Faults.Inject(controllertest.Fault{Kind: p.builds.Kind(), Name: members[2], Err: errors.New("injected")})
	return p, members, fault
}

// unbindOnEvict gives the pool an Evict, which fails the first time, and returns the number of its calls.
func (p *pool) unbindOnEvict() *atomic.Int64 {
	calls := new(atomic.Int64)
	p.work.Evict = func(ctx context.Context, c client.Client, obj kind.Instance, _ string) error {
		if calls.Add(1) == 1 {
			return errors.New("injected")
		}
		return p.bind(ctx, c, obj.(*build), "")
	}
	return calls
}

func TestGangIsReleasedWhenABindKeepsFailing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, members, fault := brokenGang(t)
		evictions := p.unbindOnEvict()
		p.start()
		require.Equal(t, members[:2], p.running())
		time.Sleep(2 * time.Minute)
		require.Empty(t, p.running())
		require.EqualValues(t, 3, evictions.Load(), "the others are not bound again while that member fails")

		other := p.add(buildSpec{Slots: 3})
		require.Equal(t, []string{other}, p.running())
		fault.Stop()
		p.end(other)
		time.Sleep(time.Minute)
		require.Equal(t, members, p.running())
	})
}

func TestGangKeepsItsCapacityWhileABindIsRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, members, fault := brokenGang(t)
		evictions := p.unbindOnEvict()
		p.add(buildSpec{Slots: 1})
		p.start()
		time.Sleep(5 * time.Second)
		fault.Stop()
		time.Sleep(2 * time.Minute)
		require.Equal(t, members, p.running())
		require.Zero(t, evictions.Load())
	})
}

func TestGangOfWhichNoMemberCanBeBoundGivesUpItsCapacity(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, members, _ := brokenGang(t)
		for _, name := range members[:2] {
			p.cp.Faults.Inject(controllertest.Fault{Kind: p.builds.Kind(), Name: name, Err: errors.New("injected")})
		}
		other := p.add(buildSpec{Slots: 3})
		p.start()
		time.Sleep(2 * time.Minute)
		require.Equal(t, []string{other}, p.running())
	})
}

func TestGangThatCannotBeReleasedIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, members, _ := brokenGang(t)
		p.start()
		require.Contains(t, eventMessages(p.cp), "default/"+members[0]+": Gang g0/3 is incomplete")
		require.Equal(t, members[:2], p.running())
	})
}

func TestGangOfPodsIsReleased(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := withAgents(t)
		cp.Faults.Inject(controllertest.Fault{Verb: client.Create, Subresource: "binding", Name: "train-2", Err: errors.New("injected")})
		run(t, cp, cp.Faults.Wrap(cp.Client), scheduler.Config{})
		addNode(cp, "n", "3")
		controllertest.Create(cp, kind.PodGroup, podGroup("train", 3))
		createAll(cp, gangOf("train", 3, "1"))
		time.Sleep(10 * time.Second)
		require.Equal(t, map[string]int{"train": 2}, placedOf(cp))
		time.Sleep(2 * time.Minute)
		require.Empty(t, placedOf(cp))
		require.Empty(t, get(cp, "train-2").Status.NominatedNodeName)
	})
}

// The outage begins after two members are bound. It ends between two retries of the third, and before the next eviction would be tried.
func TestGangIsNotReleasedBecauseOfAnOutage(t *testing.T) {
	for _, outage := range []time.Duration{27 * time.Second, 97 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			p, members, fault := brokenGang(t)
			evictions := p.unbindOnEvict()
			p.start()
			require.Equal(t, members[:2], p.running())
			down := p.cp.Faults.Inject(controllertest.Fault{Kind: p.builds.Kind(), Err: errors.New("injected")})
			time.Sleep(outage)
			down.Stop()
			fault.Stop()
			time.Sleep(2 * time.Minute)
			require.Equal(t, members, p.running())
			require.Zero(t, evictions.Load())
		})
	}
}
