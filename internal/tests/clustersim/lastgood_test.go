package clustersim_test

import (
	"context"
	"fmt"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"

	"github.com/keelson-dev/keelson/apiserver/client"
)

const (
	stableCheck  check = "stable"  // beside a bad template, the units that are created again get the stable one
	verdictCheck check = "verdict" // a worse template that is applied again starts no unit

	// shortDeadline lets a rollout stall without ten virtual minutes.
	shortDeadline = 40 * time.Second

	appliedAgain = "worse template applied again"
)

func (s *service) setDeadline(a *app, deadline time.Duration) {
	_, err := client.For(s.client(), unitSets).Mutate(s.ctx, "default", a.name, func(set *unitSet) error {
		set.Spec.ProgressDeadlineSeconds = int32(deadline.Seconds())
		return nil
	})
	s.must("change the deadline of "+a.name, err)
}

// stallsWithin reports whether the rollout of an app is stopped for a reason within some time.
func (s *service) stallsWithin(a *app, reason string, bound time.Duration) bool {
	for end := time.Now().Add(bound); time.Now().Before(end) && s.ctx.Err() == nil; s.sleep(time.Second) {
		set, err := client.For(s.client(), unitSets).Get(s.ctx, "default", a.name)
		if !s.must("get "+a.name, err) {
			return false
		}
		if c := meta.FindStatusCondition(set.Status.Conditions, "Stalled"); c != nil && c.Reason == reason {
			return true
		}
	}
	return false
}

// loseUnitsBesideBad returns a trigger in which a set loses its units during the rollout of a template that never serves, before or after
// that has stalled. The function lose returns whether the set has lost the units of that template too.
func loseUnitsBesideBad(lose func(*service, *app) (all bool)) func(*service) {
	return func(s *service) {
		a, stalls := s.apps[0], s.rand.IntN(2) == 0
		s.excused = excuseAll
		if stalls {
			s.setDeadline(a, shortDeadline)
		}
		s.release(1, pick(s.rand, neverReady, failsAtOnce))
		s.strike(a.name)
		if !stalls {
			s.wait(min(s.span(), progressDeadline/2))
		} else if !s.stallsWithin(a, "ProgressDeadlineExceeded", 2*shortDeadline) {
			s.verdict.reportf(progressCheck, a, "the rollout has not stalled at its deadline")
		}

		want := a.budget()
		switch surge, _ := a.limits(); {
		case lose(s, a) && stalls:
			want = a.size()
		case a.has("per-agent") && !stalls: // the machines on which the template is being tried have to wait
			want -= surge
		}
		s.wait(2*handoverTime + time.Duration(a.size())*(a.proof()+handoverTime)) // members start one at a time
		if good := s.record.goodUnits(a); good < want {
			s.verdict.reportf(stableCheck, a, "%d good units are back, want %d; stalled: %t", good, want, stalls)
		}

		s.release(pick(s.rand, 0, 2), "")
		s.setDeadline(a, progressDeadline)
	}
}

// deleteUnits deletes the stable units that are not claimed, and sometimes the others too.
func (s *service) deleteUnits(a *app) (all bool) {
	all = s.rand.IntN(2) == 0
	units, err := a.units(s.ctx, s.client())
	s.must("list the units of "+a.name, err)
	for _, u := range slices.DeleteFunc(units, isClaimed) {
		if all || u.Spec.Version == 0 {
			s.verdict.tellf(a, "delete %s", u.Name)
			s.must("delete "+u.Name, client.IgnoreNotFound(client.For(s.client(), daemons).Delete(s.ctx, u.Namespace, u.Name)))
		}
	}
	return all
}

func (s *service) scaleToZeroAndBack(a *app) (all bool) {
	s.resize(a, 0)
	s.await(progressCheck, a, noticeBound, func(ctx context.Context) error { return a.isEmpty(ctx, s.client()) })
	s.resize(a, a.size())
	return true
}

func (a *app) isEmpty(ctx context.Context, c client.Client) error {
	units, err := a.units(ctx, c)
	if len(units) > 0 {
		return fmt.Errorf("%s is left", units[0].Name)
	}
	return err
}

// applyWorseAgain does what GitOps does with a worse template, after an undo or after a good template.
func (s *service) applyWorseAgain() {
	a, bad := s.apps[0], s.drawProgram(failsAll)
	s.excused = func(q *request) bool { return q.app.budget() == 0 || s.leftToServedCheck(q) }
	s.maxDelay = 5 * time.Second // enough to wake a good unit
	s.releaseProgram(1, bad)
	isWorse := s.stallsWithin(a, "Worse", 2*time.Minute) // sparse requests may not show it

	good := 0
	for round := 0; isWorse && round < 2; round++ {
		good = pick(s.rand, good, 2)
		s.release(good, "")
		if !s.settle(progressCheck) {
			break
		}

		since := time.Now()
		s.releaseProgram(1, bad)
		s.count(appliedAgain, 1)
		s.wait(2 * handoverTime)
		if started := s.record.find(func(in *instance) bool { return in.flaw() != "" && in.began.After(since) }); len(started) > 0 {
			s.verdict.reportf(verdictCheck, a, "%s has started, although its template is known to be worse", started[0])
		}
	}
	s.release(good, "")
}
