package clustersim_test

import (
	"context"
	"fmt"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// createdAsleep returns the unclaimed units of a good template that have slept from the beginning. The caller holds the mutex.
func (h *serviceRecord) createdAsleep(a *app) map[types.UID]bool {
	found := map[types.UID]bool{}
	for uid, u := range h.stored {
		gone := h.deleted[uid] || u.Status.Ended()
		if u.Annotations[agentapi.AsleepAnnotation] == "" || gone || isClaimed(u) {
			continue
		}
		if u.Spec.Program.App == a.name && u.Spec.Program.Flaw == "" {
			found[uid] = true
		}
	}
	return found
}

// checkAwake checks that the sets with minAwake eventually have exactly that many units awake, and keep them. The clients must have
// stopped.
func (s *service) checkAwake() {
	for _, a := range s.apps {
		if !a.has("min-awake") || !a.has("sleep") {
			continue
		}
		exact := func(ctx context.Context) error {
			units, err := a.units(ctx, s.client())
			units = slices.DeleteFunc(units, isClaimed)
			want := min(len(units), int(a.spec.MinAwake))
			awake := slices.DeleteFunc(units, func(u *unit) bool { return !u.Status.Available() })
			if err == nil && len(awake) != want {
				return fmt.Errorf("%d units are awake, want %d", len(awake), want)
			}
			return err
		}
		if !s.await(awakeCheck, a, settleBound+a.proof(), exact) {
			continue
		}
		since := time.Now()
		s.sleep(3 * a.needs().SleepAfter)
		s.await(awakeCheck, a, time.Second, exact)
		for _, in := range s.record.find(func(in *instance) bool { return in.app == a && in.began.After(since) }) {
			s.verdict.reportf(awakeCheck, a, "%s starts without a request", in)
		}
	}
}
