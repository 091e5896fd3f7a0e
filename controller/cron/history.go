package cron

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/internal/elapsed"
	"github.com/keelson-dev/keelson/controller/internal/runpolicy"
	"github.com/keelson-dev/keelson/internal/telemetry/origin"
)

// The default history limits are those of a CronJob.
const (
	defaultSuccesses = 3
	defaultFailures  = 1
)

// pruneRetry is the pause before a run that was being archived is deleted again.
const pruneRetry = 30 * time.Second

// scheduledAnnotation has a run's time, by which a restored control plane recognizes it. The default limits apply only to runs that have
// it, since those of release 896201d6 were promised to stay.
const scheduledAnnotation = "cron.keelson.dev/scheduled-at"

func noteTime(run kind.Instance, due time.Time) {
	annotations := map[string]string{}
	maps.Copy(annotations, run.GetAnnotations())
	annotations[scheduledAnnotation] = due.UTC().Format(time.RFC3339)
	run.SetAnnotations(annotations)
}

// prune deletes the ended runs beyond the history limits, and reports whether one of them has to be deleted later.
func (r *reconciler) prune(ctx context.Context, schedule kind.Instance) (pending bool, _ error) {
	spec, _ := r.parts(schedule)
	runs, now := r.owned.By(schedule), elapsed.Now(ctx)
	oldestFirst := func(a, b kind.Instance) int {
		return now.Order(a.GetCreationTimestamp().Time, b.GetCreationTimestamp().Time)
	}
	beyond := func(limit *int32, byDefault int32, o outcome) []kind.Instance {
		if limit != nil {
			return runpolicy.Surplus(runs, limit, func(run kind.Instance) bool { return outcomeOf(run) == o }, oldestFirst)
		}
		counts := func(run kind.Instance) bool {
			return outcomeOf(run) == o && run.GetAnnotations()[scheduledAnnotation] != ""
		}
		return runpolicy.Surplus(runs, &byDefault, counts, oldestFirst)
	}
	surplus := slices.Concat(
		beyond(spec.SuccessfulRunsHistoryLimit, defaultSuccesses, succeeded),
		beyond(spec.FailedRunsHistoryLimit, defaultFailures, failed),
	)

	// Only the control plane knows what the deletion of a run would take with it.
	ctx = origin.AsPruning(origin.WithReason(ctx, "it exceeds the history limit of its schedule"))
	var later atomic.Bool
	err := controller.SideBySide(len(surplus), func(i int) error {
		switch _, err := r.client.Do(ctx, r.deleteRequest(surplus[i])); apierrors.ReasonForError(err) {
		case origin.ReasonHasData:
		case origin.ReasonNotYet:
			later.Store(true)
		default:
			return client.IgnoreNotFound(err)
		}
		return nil
	})
	return later.Load(), err
}
