package cron

import (
	"cmp"
	"slices"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/duration"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// Spec specifies when a schedule runs. Embed it by value, with the tag `json:",inline"`, in a struct that specifies what it runs.
//
// A change of Cron, Zone or Suspend applies to the times after it, so it never starts a run by itself.
type Spec struct {
	// Cron has five fields as in crontab, or is a descriptor such as "@daily" or "@every 90s". A new value may be at most 1,024 bytes long.
	Cron string `json:"cron"`

	// Zone is a name such as "Europe/Berlin". Empty means UTC. A time that daylight saving time repeats runs once, at its first occurrence,
	// and one that it skips runs when the clocks change. An interval, or a schedule that runs in every hour, keeps its pace.
	Zone string `json:"zone,omitempty"`

	// AdjustForDST has no effect, since every schedule does that. Stored schedules and manifests of release 896201d6 have it.
	AdjustForDST bool `json:"adjustForDST,omitempty"`

	// ConcurrencyPolicy applies when a run is due before the earlier ones have ended. With Forbid it waits for them, within its deadline.
	// With Replace it deletes them, and does not wait until they have stopped. Empty means Allow.
	ConcurrencyPolicy batchv1.ConcurrencyPolicy `json:"concurrencyPolicy,omitempty"`

	// StartingDeadlineSeconds is how late a run may start. After that, the event MissSchedule is recorded instead. Nil means an hour.
	StartingDeadlineSeconds *int32 `json:"startingDeadlineSeconds,omitempty"`

	// SuccessfulRunsHistoryLimit and FailedRunsHistoryLimit are how many ended runs are kept. A canceled run counts as failed. Nil means
	// 3 and 1. A run stays beyond a limit while it has lasting data or awaits agent.Units.Archive: as a unit, or in the units and sets that
	// it owns.
	SuccessfulRunsHistoryLimit *int32 `json:"successfulRunsHistoryLimit,omitempty"`
	FailedRunsHistoryLimit     *int32 `json:"failedRunsHistoryLimit,omitempty"`

	// Suspend skips all times. Runs that have started continue.
	Suspend bool `json:"suspend,omitempty"`
}

// Status records which times of a schedule are past.
type Status struct {
	// Last is the scheduled time of the latest run.
	Last metav1.Time `json:"last,omitzero"`

	// SkippedUntil is the controller's own record, and is exported only to be encoded. It is when the schedule was edited or missed a
	// run, if that was after Last. Only later times are due.
	SkippedUntil metav1.Time `json:"skippedUntil,omitzero"`
}

// embedsSpec is a struct that embeds Spec.
type embedsSpec interface{ cronSpec() Spec }

func (s Spec) cronSpec() Spec { return s }

// Define returns a namespaced kind of schedules, whose spec S embeds [Spec]. The kind has columns, and needs its own Prepare and Validate:
// put additional checks into [Schedules].NewRun.
func Define[S embedsSpec](apiVersion, name string) (kind.Type[*kind.Object[S, Status]], error) {
	t, err := kind.Define[S, Status](apiVersion, name)
	if err != nil {
		return t, err
	}
	parts := accessor(partsOf[S])
	return t.With(kind.Strategy{Prepare: parts.prepare, Validate: parts.validate, Columns: parts.columns()}), nil
}

// accessor returns the parts that all kinds of schedules have.
type accessor func(schedule kind.Instance) (Spec, *Status)

func partsOf[S embedsSpec](schedule kind.Instance) (Spec, *Status) {
	s := schedule.(*kind.Object[S, Status])
	return s.Spec.cronSpec(), &s.Status
}

// prepare records the time of an edit in the same write, since the controller may see the edit much later.
func (parts accessor) prepare(obj, old kind.Instance) {
	if old == nil {
		return
	}
	now, status := parts(obj)
	was, _ := parts(old)
	if now.Cron != was.Cron || now.Zone != was.Zone || now.Suspend != was.Suspend {
		status.SkippedUntil = metav1.Now().Rfc3339Copy()
	}
}

// maxName keeps the name of a run, which adds a dash and ten digits, a valid label value.
const maxName = validation.LabelValueMaxLength - 11

func (parts accessor) validate(obj, old kind.Instance) (errs field.ErrorList) {
	s, _ := parts(obj)
	var was Spec
	if old != nil {
		was, _ = parts(old)
	} else if len(obj.GetName()) > maxName {
		errs = append(errs, field.TooLong(field.NewPath("metadata", "name"), obj.GetName(), maxName))
	}
	path := field.NewPath("spec")
	// A stored value stays valid, even beyond the limits for new ones.
	if err := checkExpression(s.Cron); err != nil && (old == nil || s.Cron != was.Cron) {
		errs = append(errs, field.Invalid(path.Child("cron"), field.OmitValueType{}, err.Error()))
	}
	if err := checkZone(s.Zone); err != nil && s.Zone != was.Zone {
		errs = append(errs, field.Invalid(path.Child("zone"), field.OmitValueType{}, err.Error()))
	}
	switch s.ConcurrencyPolicy {
	case "", batchv1.AllowConcurrent, batchv1.ForbidConcurrent, batchv1.ReplaceConcurrent:
	default:
		errs = append(errs, field.NotSupported(path.Child("concurrencyPolicy"), s.ConcurrencyPolicy, []string{"Allow", "Forbid", "Replace"}))
	}
	atLeast := func(least int32, name string, value *int32, want string) {
		if value != nil && *value < least {
			errs = append(errs, field.Invalid(path.Child(name), *value, want))
		}
	}
	atLeast(1, "startingDeadlineSeconds", s.StartingDeadlineSeconds, "want at least 1, or none for an hour")
	atLeast(0, "successfulRunsHistoryLimit", s.SuccessfulRunsHistoryLimit, "want at least 0, or none for 3")
	atLeast(0, "failedRunsHistoryLimit", s.FailedRunsHistoryLimit, "want at least 0, or none for 1")
	return errs
}

// isDefined reports whether a kind still calls prepare and validate, which kind.Type.With would replace.
func (parts accessor) isDefined(k *kind.Kind) bool {
	edited, err := k.DecodeJSON([]byte(`{"spec": {"cron": "never"}}`), false)
	if err != nil || k.Prepare == nil || k.Validate == nil {
		return false
	}
	k.Prepare(edited, k.New())
	_, status := parts(edited)
	aboutCron := func(err *field.Error) bool { return err.Field == "spec.cron" }
	return !status.SkippedUntil.IsZero() && slices.ContainsFunc(k.Validate(edited, nil), aboutCron)
}

func (parts accessor) columns() []kind.Column {
	spec := func(obj kind.Instance) Spec {
		s, _ := parts(obj)
		return s
	}
	return []kind.Column{
		{Name: "Cron", Cell: func(obj kind.Instance, _ time.Time) any { return spec(obj).Cron }},
		{Name: "Zone", Cell: func(obj kind.Instance, _ time.Time) any { return cmp.Or(spec(obj).Zone, "UTC") }},
		{Name: "Suspend", Type: "boolean", Cell: func(obj kind.Instance, _ time.Time) any { return spec(obj).Suspend }},
		{Name: "Last", Cell: func(obj kind.Instance, now time.Time) any {
			_, status := parts(obj)
			return age(status.Last, now)
		}},
		{Name: "Age", Cell: func(obj kind.Instance, now time.Time) any { return age(obj.GetCreationTimestamp(), now) }},
	}
}

func age(t metav1.Time, now time.Time) string {
	if t.IsZero() {
		return "<none>"
	}
	return duration.HumanDuration(now.Sub(t.Time))
}
