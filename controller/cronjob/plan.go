package cronjob

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/internal/elapsed"
	"github.com/keelson-dev/keelson/controller/internal/runpolicy"
	"github.com/keelson-dev/keelson/internal/workload/crontab"
)

// manyMissed is the number of missed runs that causes a warning. Source: kube-controller-manager.
const manyMissed = 100

// decision lists the actions for a CronJob, in order.
type decision struct {
	now     elapsed.Instant
	notices []notice
	remove  []*batchv1.Job // Jobs to delete: old ones, and those that the next one replaces
	start   time.Time      // the run to create a Job for; zero for none
	status  batchv1.CronJobStatus
	after   time.Duration // when to requeue; 0 waits for a change
	next    time.Time     // the run after this one; zero if there is none
	idle    string        // why there is no next run
}

// notice is an event about the CronJob. It is recorded only once while consecutive decisions repeat it.
type notice struct{ kind, reason, message string }

// message explains why no run starts now.
func (d *decision) message() string {
	var all []string
	for _, n := range d.notices {
		if n.reason != "SawCompletedJob" {
			all = append(all, n.message)
		}
	}
	switch {
	case d.idle != "":
		all = append(all, d.idle)
	case !d.next.IsZero():
		all = append(all, "the next run is due at "+utc(d.next))
	}
	return strings.Join(all, "; ")
}

func (d *decision) tell(kind, reason, message string, args ...any) {
	d.notices = append(d.notices, notice{kind, reason, fmt.Sprintf(message, args...)})
}

// plan decides the actions for a CronJob. jobs are all Jobs that it controls. changed is when its schedule was last seen to change, or the
// zero time.
func plan(c *batchv1.CronJob, jobs []*batchv1.Job, changed time.Time, now elapsed.Instant) decision {
	d := decision{now: now, status: *c.Status.DeepCopy()}
	if c.DeletionTimestamp != nil {
		d.follow(jobs, "")
		return d
	}
	d.forget(jobs, batchv1.JobComplete, c.Spec.SuccessfulJobsHistoryLimit)
	d.forget(jobs, batchv1.JobFailed, c.Spec.FailedJobsHistoryLimit)
	due := d.due(c, changed)
	name := ""
	if !due.IsZero() {
		name = jobName(c, due)
	}
	d.follow(jobs, name)
	if due.IsZero() {
		return d
	}
	active := slices.DeleteFunc(slices.Clone(jobs), func(j *batchv1.Job) bool { return !refers(d.status.Active, j.UID) })
	replaced, starts := runpolicy.Admit(c.Spec.ConcurrencyPolicy, name, active)
	if !starts {
		d.tell(corev1.EventTypeNormal, "JobAlreadyActive", "The run of %s does not start: the one before it is active, and concurrencyPolicy is Forbid", utc(due))
		return d
	}
	for _, j := range replaced {
		d.drop(j.UID)
	}
	d.remove = append(d.remove, replaced...)
	d.start = due
	return d
}

// follow updates the list of active Jobs and the time of the last success. The Job of the due run may exist without being in the list, if
// its creator was interrupted.
func (d *decision) follow(jobs []*batchv1.Job, due string) {
	s := &d.status
	here := make(map[types.UID]bool, len(jobs))
	for _, j := range jobs {
		here[j.UID] = true
		end := finished(j)
		isUntracked := end == "" && !refers(s.Active, j.UID)
		switch {
		case isUntracked && j.Name != due && j.DeletionTimestamp == nil:
			d.tell(corev1.EventTypeWarning, "UnexpectedJob", "The job %s is owned by this CronJob, but was not created by its schedule",
				j.Name)
		case end != "" && d.drop(j.UID):
			d.tell(corev1.EventTypeNormal, "SawCompletedJob", "Saw completed job: %s, condition: %s", j.Name, end)
		}
		at := j.Status.CompletionTime
		succeeded := end == batchv1.JobComplete && at != nil
		if succeeded && (s.LastSuccessfulTime == nil || d.now.Order(at.Time, s.LastSuccessfulTime.Time) > 0) {
			s.LastSuccessfulTime = at
		}
	}
	s.Active = slices.DeleteFunc(s.Active, func(ref corev1.ObjectReference) bool {
		if here[ref.UID] {
			return false
		}
		d.tell(corev1.EventTypeNormal, "MissingJob", "The active job %s is gone", ref.Name)
		return true
	})
}

// drop removes a Job from the active list, and reports whether it was there.
func (d *decision) drop(uid types.UID) bool {
	n := len(d.status.Active)
	d.status.Active = slices.DeleteFunc(d.status.Active, func(ref corev1.ObjectReference) bool { return ref.UID == uid })
	return len(d.status.Active) < n
}

// forget selects the oldest Jobs with the given result that exceed a history limit.
func (d *decision) forget(jobs []*batchv1.Job, end batchv1.JobConditionType, limit *int32) {
	counts := func(j *batchv1.Job) bool { return finished(j) == end }
	d.remove = append(d.remove, runpolicy.Surplus(jobs, limit, counts, d.compareStart)...)
}

// due returns the run to create a Job for, if any, and sets when to requeue.
func (d *decision) due(c *batchv1.CronJob, changed time.Time) time.Time {
	if c.Spec.TimeZone != nil {
		if _, err := time.LoadLocation(*c.Spec.TimeZone); err != nil {
			d.tell(corev1.EventTypeWarning, "UnknownTimeZone", "The time zone %q is not known: %v", *c.Spec.TimeZone, err)
			return time.Time{}
		}
	}
	if c.Spec.Suspend != nil && *c.Spec.Suspend {
		d.idle = "it is suspended (spec.suspend)"
		return time.Time{}
	}
	quoted := crontab.Excerpt(c.Spec.Schedule)
	if zoned(c) {
		d.tell(corev1.EventTypeWarning, "UnsupportedSchedule", "The schedule %q names a time zone itself, which belongs in timeZone", quoted)
	}
	s, err := parse(c)
	if err != nil {
		d.tell(corev1.EventTypeWarning, "UnparseableSchedule", "The schedule %q can not be read: %v", quoted, err)
		return time.Time{}
	}
	now := d.now.Local() // the default for a schedule without a zone
	next := s.Next(now)
	if next.IsZero() {
		d.tell(corev1.EventTypeWarning, "InvalidSchedule", "No date in the next five years fits the schedule %q", quoted)
		return time.Time{}
	}
	d.next = next
	since := c.CreationTimestamp.Time
	if c.Status.LastScheduleTime != nil {
		since = c.Status.LastScheduleTime.Time
	}
	if adjusted := d.now.Adjust(since); since.After(next) { // the clock was set back
		since = adjusted.Round(time.Second)
	}
	if !changed.IsZero() {
		if changed = now.Add(changed.Sub(d.now.Time)); changed.After(since) { // by the monotonic clock
			since = changed
		}
	}
	since = since.Local()
	var earliest time.Time
	if c.Spec.StartingDeadlineSeconds != nil {
		earliest = now.Add(-elapsed.Seconds(*c.Spec.StartingDeadlineSeconds))
	}
	runs := crontab.Pending(s, since, earliest, now)
	d.after = runs.Wait
	if runs.Missed {
		d.tell(corev1.EventTypeWarning, "MissSchedule", "The run of %s was missed: it could not start before its deadline", utc(runs.Latest))
		return time.Time{}
	}
	if earliest.After(since) {
		since = earliest
	}
	if crontab.More(s, manyMissed, since, now) {
		d.tell(corev1.EventTypeWarning, "TooManyMissedTimes",
			"More than %d runs were missed, and only the latest is started; set startingDeadlineSeconds to ignore old runs", manyMissed)
	}
	return runs.Latest
}

// jobName returns a deterministic name, so that a run has only one Job. Source: kube-controller-manager.
func jobName(c *batchv1.CronJob, run time.Time) string {
	return c.Name + "-" + strconv.FormatInt(run.Unix()/60, 10)
}

// newJob returns the Job for a run.
func newJob(c *batchv1.CronJob, run time.Time) *batchv1.Job {
	t := c.Spec.JobTemplate.DeepCopy()
	j := &batchv1.Job{
		ObjectMeta: metav1.ObjectMeta{Name: jobName(c, run), Namespace: c.Namespace, Labels: t.Labels, Annotations: t.Annotations},
		Spec:       t.Spec,
	}
	if j.Annotations == nil {
		j.Annotations = make(map[string]string, 1)
	}
	zone := time.UTC
	if c.Spec.TimeZone != nil {
		if z, err := time.LoadLocation(*c.Spec.TimeZone); err == nil { // it was used to find the run
			zone = z
		}
	}
	j.Annotations[batchv1.CronJobScheduledTimestampAnnotation] = run.In(zone).Format(time.RFC3339)
	controller.SetOwner(c, j, kind.CronJob.Kind())
	return j
}

// finished returns the type of a Job's final condition, or "" if it has not finished.
func finished(j *batchv1.Job) batchv1.JobConditionType {
	if c := controller.JobEnded(&j.Status); c != nil {
		return c.Type
	}
	return ""
}

// compareStart orders Jobs by when they started. One that never did sorts last.
func (d *decision) compareStart(a, b *batchv1.Job) int {
	switch x, y := a.Status.StartTime, b.Status.StartTime; {
	case x != nil && y != nil:
		return d.now.Order(x.Time, y.Time)
	case x != nil:
		return -1
	case y != nil:
		return 1
	}
	return 0
}

func refers(active []corev1.ObjectReference, uid types.UID) bool {
	return slices.ContainsFunc(active, func(ref corev1.ObjectReference) bool { return ref.UID == uid })
}

func utc(t time.Time) string { return t.UTC().Format(time.RFC1123Z) }
