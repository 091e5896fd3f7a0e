package cron

import (
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// storedExpression returns an expression of 2.8 MB for midnight in January, which an earlier release accepted.
func storedExpression(days string) string {
	return "0 0 1 1 " + strings.Repeat(days+",", 700_000) + days
}

func allocated(f func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

// validateSpec validates a create, or an update if old is not nil.
func validateSpec(spec Spec, old *Spec) field.ErrorList {
	validate := accessor(partsOf[Spec]).validate
	if old == nil {
		return validate(&kind.Object[Spec, Status]{Spec: spec}, nil)
	}
	return validate(&kind.Object[Spec, Status]{Spec: spec}, &kind.Object[Spec, Status]{Spec: *old})
}

func TestLengthOfNewExpressions(t *testing.T) {
	longest := Spec{Cron: "0 0 * * *" + strings.Repeat(" ", 1015)}
	require.Empty(t, validateSpec(longest, nil))
	for _, old := range []*Spec{nil, &longest, {Cron: storedExpression("0-7")}} {
		errs := validateSpec(Spec{Cron: longest.Cron + " "}, old)
		require.ErrorContains(t, errs.ToAggregate(), "spec.cron: Invalid value: the schedule has 1025 bytes, want at most 1024")
	}
}

func TestZoneMustBeAName(t *testing.T) {
	for _, zone := range []string{"Europe//Berlin", "Europe/./Berlin", "Europe" + strings.Repeat("/", 1<<20) + "Berlin"} {
		spec := Spec{Cron: "@daily", Zone: zone}
		errs := validateSpec(spec, nil)
		require.Len(t, errs, 1)
		require.Less(t, len(errs[0].Error()), 500)
		require.Empty(t, validateSpec(spec, &spec))
	}
}

func TestStoredLongExpression(t *testing.T) {
	stored, forDue := Spec{Cron: storedExpression("0-7")}, storedExpression("0-6")
	created := time.Date(2026, time.June, 1, 0, 0, 0, 0, time.UTC)
	run := time.Date(2027, time.January, 31, 0, 0, 0, 0, time.UTC)
	require.Less(t, allocated(func() {
		require.Empty(t, validateSpec(Spec{Cron: stored.Cron, Zone: "Asia/Tokyo", Suspend: true}, &stored))

		runs, next, err := pendingRuns(stored, &Status{}, created, run.Add(time.Minute))
		require.NoError(t, err)
		require.Equal(t, run, runs.Latest)
		require.Equal(t, time.Date(2028, time.January, 1, 0, 0, 0, 0, time.UTC), next)

		due, _, err := Due(forDue, "", 0, created, run.Add(time.Minute))
		require.NoError(t, err)
		require.Equal(t, run, due)
	}), uint64(1<<20))
}

func TestErrorsQuoteLittle(t *testing.T) {
	long := strings.Repeat("2,", 10_000)
	for _, expression := range []string{"0 0 30 " + long + " *", "0 0 1 " + long + "x *", "TZ=UTC 0 0 1 " + long + " *"} {
		_, _, err := Due(expression, "", 0, time.Now(), time.Now())
		require.Error(t, err)
		require.Less(t, len(err.Error()), 500)
	}
}
