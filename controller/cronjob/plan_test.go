package cronjob

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/controller/internal/elapsed"
	"github.com/keelson-dev/keelson/internal/workload/crontab"
)

// clockCheck is the longest time between two checks of a schedule.
const clockCheck = 10 * time.Minute

func at(text string) time.Time {
	t, err := time.Parse(time.RFC3339, text)
	if err != nil {
		panic(err)
	}
	return t
}

func newCron(schedule string, last string) *batchv1.CronJob {
	utc := "Etc/UTC"
	c := &batchv1.CronJob{
		ObjectMeta: metav1.ObjectMeta{Name: "c", Namespace: "default", UID: "c", CreationTimestamp: metav1.NewTime(at("2026-03-01T00:00:00Z"))},
		Spec:       batchv1.CronJobSpec{Schedule: schedule, TimeZone: &utc, ConcurrencyPolicy: batchv1.AllowConcurrent},
	}
	if last != "" {
		c.Status.LastScheduleTime = &metav1.Time{Time: at(last)}
	}
	return c
}

// newEnded returns a Job with the given final condition, or a running Job if that is empty.
func newEnded(name string, end batchv1.JobConditionType, started time.Time) *batchv1.Job {
	j := &batchv1.Job{ObjectMeta: metav1.ObjectMeta{Name: name, UID: types.UID(name)}, Status: batchv1.JobStatus{StartTime: &metav1.Time{Time: started}}}
	if end != "" {
		j.Status.Conditions = []batchv1.JobCondition{{Type: end, Status: corev1.ConditionTrue}}
	}
	if end == batchv1.JobComplete {
		j.Status.CompletionTime = &metav1.Time{Time: started.Add(time.Minute)}
	}
	return j
}

func reasons(d decision) (out []string) {
	for _, n := range d.notices {
		out = append(out, n.reason)
	}
	return out
}

func TestWhatIsDue(t *testing.T) {
	seconds := func(n int64) func(*batchv1.CronJob) {
		return func(c *batchv1.CronJob) { c.Spec.StartingDeadlineSeconds = &n }
	}
	zone := func(name string) func(*batchv1.CronJob) {
		return func(c *batchv1.CronJob) { c.Spec.TimeZone = &name }
	}
	for name, c := range map[string]struct {
		schedule, last, now string
		change              func(*batchv1.CronJob)
		start               string
		after               time.Duration
		told                string
	}{
		"not yet":                     {"0 * * * *", "2026-03-02T10:00:00Z", "2026-03-02T10:55:00Z", nil, "", 5 * time.Minute, "[]"},
		"on time":                     {"0 * * * *", "2026-03-02T10:00:00Z", "2026-03-02T11:00:00Z", nil, "2026-03-02T11:00:00Z", clockCheck, "[]"},
		"the first run":               {"5 0 * * *", "", "2026-03-01T00:05:00Z", nil, "2026-03-01T00:05:00Z", clockCheck, "[]"},
		"the latest of a few":         {"*/5 * * * *", "2026-03-02T10:00:00Z", "2026-03-02T11:01:00Z", nil, "2026-03-02T11:00:00Z", 4 * time.Minute, "[]"},
		"the latest of 101":           {"* * * * *", "2026-03-02T10:00:00Z", "2026-03-02T11:41:30Z", nil, "2026-03-02T11:41:00Z", 30 * time.Second, "[TooManyMissedTimes]"},
		"a hundred are fine":          {"* * * * *", "2026-03-02T10:00:00Z", "2026-03-02T11:40:30Z", nil, "2026-03-02T11:40:00Z", 30 * time.Second, "[]"},
		"only those in the deadline":  {"* * * * *", "2026-03-02T10:00:00Z", "2026-03-02T14:00:30Z", seconds(600), "2026-03-02T14:00:00Z", 30 * time.Second, "[]"},
		"late, within the deadline":   {"0 * * * *", "2026-03-02T10:00:00Z", "2026-03-02T11:00:09Z", seconds(10), "2026-03-02T11:00:00Z", clockCheck, "[]"},
		"too late":                    {"0 * * * *", "2026-03-02T10:00:00Z", "2026-03-02T11:00:11Z", seconds(10), "", clockCheck, "[MissSchedule]"},
		"every 90 s":                  {"@every 90s", "2026-03-02T10:00:00Z", "2026-03-02T10:05:00Z", nil, "2026-03-02T10:04:30Z", time.Minute, "[]"},
		"a gap after many":            {"* 0-1 * * *", "2026-03-02T00:00:00Z", "2026-03-02T20:00:00Z", nil, "2026-03-02T01:59:00Z", clockCheck, "[TooManyMissedTimes]"},
		"a clock set back a little":   {"0 * * * *", "2026-03-02T11:00:00Z", "2026-03-02T10:59:58Z", nil, "", clockCheck, "[]"},
		"a clock that was years off":  {"0 * * * *", "2031-01-01T00:00:00Z", "2026-03-02T10:59:00Z", nil, "", time.Minute, "[]"},
		"a day that never comes":      {"0 0 31 2 *", "", "2026-03-02T10:59:00Z", nil, "", 0, "[InvalidSchedule]"},
		"nonsense":                    {"at noon", "", "2026-03-02T10:59:00Z", nil, "", 0, "[UnparseableSchedule]"},
		"an unknown zone":             {"0 * * * *", "", "2026-03-02T10:59:00Z", zone("Moon/Base"), "", 0, "[UnknownTimeZone]"},
		"in another zone":             {"0 3 * * *", "2026-03-01T18:00:00Z", "2026-03-02T18:00:00Z", zone("Asia/Tokyo"), "2026-03-02T18:00:00Z", clockCheck, "[]"},
		"an hour that is left out":    {"30 2 * * *", "2026-03-28T01:30:00Z", "2026-03-29T12:00:00Z", zone("Europe/Berlin"), "", clockCheck, "[]"},
		"an hour that comes twice, 1": {"30 2 * * *", "2026-10-24T00:30:00Z", "2026-10-25T00:30:00Z", zone("Europe/Berlin"), "2026-10-25T00:30:00Z", clockCheck, "[]"},
		"an hour that comes twice, 2": {"30 2 * * *", "2026-10-25T00:30:00Z", "2026-10-25T01:30:00Z", zone("Europe/Berlin"), "2026-10-25T01:30:00Z", clockCheck, "[]"},
		"a zone in the schedule": {"TZ=Asia/Tokyo 0 3 * * *", "2026-03-01T18:00:00Z", "2026-03-02T18:00:00Z", func(c *batchv1.CronJob) { c.Spec.TimeZone = nil },
			"2026-03-02T18:00:00Z", clockCheck, "[UnsupportedSchedule]"},
		"suspended": {"0 * * * *", "2026-03-02T10:00:00Z", "2026-03-02T11:00:00Z", func(c *batchv1.CronJob) { c.Spec.Suspend = new(true) }, "", 0, "[]"},
		"being deleted": {"0 * * * *", "2026-03-02T10:00:00Z", "2026-03-02T11:00:00Z", func(c *batchv1.CronJob) { c.DeletionTimestamp = &metav1.Time{} },
			"", 0, "[]"},
	} {
		t.Run(name, func(t *testing.T) {
			cron := newCron(c.schedule, c.last)
			if c.change != nil {
				c.change(cron)
			}
			d := plan(cron, nil, time.Time{}, elapsed.Instant{Time: at(c.now)})
			start := ""
			if !d.start.IsZero() {
				start = d.start.UTC().Format(time.RFC3339)
			}
			require.Equal(t, c.start, start)
			require.Equal(t, c.after, d.after)
			require.Equal(t, c.told, fmt.Sprint(reasons(d)))
		})
	}
}

// A new schedule counts from when it was set.
func TestChangedSchedule(t *testing.T) {
	c := newCron("*/5 * * * *", "2026-03-02T10:00:00Z")
	changed := at("2026-03-02T10:32:00Z")
	d := plan(c, nil, changed, elapsed.Instant{Time: changed})
	require.Zero(t, d.start)
	require.Equal(t, 3*time.Minute, d.after)
	require.Equal(t, at("2026-03-02T10:35:00Z").Unix(), plan(c, nil, changed, elapsed.Instant{Time: changed.Add(3 * time.Minute)}).start.Unix())
}

func TestConcurrency(t *testing.T) {
	now := at("2026-03-02T11:00:00Z")
	for policy, want := range map[batchv1.ConcurrencyPolicy]struct {
		starts  bool
		removed int
		active  int
		told    string
	}{
		batchv1.AllowConcurrent:   {true, 0, 1, "[]"},
		batchv1.ForbidConcurrent:  {false, 0, 1, "[JobAlreadyActive]"},
		batchv1.ReplaceConcurrent: {true, 1, 0, "[]"},
	} {
		c := newCron("0 * * * *", "2026-03-02T10:00:00Z")
		c.Spec.ConcurrencyPolicy = policy
		c.Status.Active = []corev1.ObjectReference{{Name: "old", UID: "old"}}
		d := plan(c, []*batchv1.Job{newEnded("old", "", now)}, time.Time{}, elapsed.Instant{Time: now})
		require.Equal(t, want.starts, !d.start.IsZero(), policy)
		require.Len(t, d.remove, want.removed, policy)
		require.Len(t, d.status.Active, want.active, policy)
		require.Equal(t, want.told, fmt.Sprint(reasons(d)), policy)
		require.Len(t, c.Status.Active, 1, "the CronJob is shared")
	}
}

func TestHistoryAndActiveJobs(t *testing.T) {
	now := at("2026-03-02T10:30:00Z")
	c := newCron("0 * * * *", "2026-03-02T10:00:00Z")
	c.Spec.SuccessfulJobsHistoryLimit, c.Spec.FailedJobsHistoryLimit = new(int32(1)), new(int32(0))
	c.Status.Active = []corev1.ObjectReference{{Name: "runs", UID: "runs"}, {Name: "good2", UID: "good2"}, {Name: "gone", UID: "gone"}}
	d := plan(c, []*batchv1.Job{
		newEnded("good2", batchv1.JobComplete, now.Add(-2*time.Minute)), newEnded("good1", batchv1.JobComplete, now.Add(-9*time.Minute)),
		newEnded("bad", batchv1.JobFailed, now), newEnded("runs", "", now), newEnded("by-hand", "", now),
	}, time.Time{}, elapsed.Instant{Time: now})
	var removed []string
	for _, j := range d.remove {
		removed = append(removed, j.Name)
	}
	require.Equal(t, []string{"good1", "bad"}, removed)
	require.Equal(t, []corev1.ObjectReference{{Name: "runs", UID: "runs"}}, d.status.Active)
	require.Equal(t, now.Add(-time.Minute), d.status.LastSuccessfulTime.Time)
	require.Equal(t, "[SawCompletedJob UnexpectedJob MissingJob]", fmt.Sprint(reasons(d)))
}

func TestNewJob(t *testing.T) {
	c := newCron("0 3 * * *", "")
	c.Spec.TimeZone = new("Asia/Tokyo")
	c.Spec.JobTemplate.Labels = map[string]string{"a": "b"}
	j := newJob(c, at("2026-03-02T18:00:00Z"))
	require.Equal(t, "c-29541240", j.Name)
	require.Equal(t, map[string]string{"batch.kubernetes.io/cronjob-scheduled-timestamp": "2026-03-03T03:00:00+09:00"}, j.Annotations)
	require.Equal(t, map[string]string{"a": "b"}, j.Labels)
	require.Equal(t, types.UID("c"), metav1.GetControllerOf(j).UID)
	require.Nil(t, c.Spec.JobTemplate.Annotations, "the template is shared")
}

// TestLastRun compares the search with an iteration over all runs.
func TestLastRun(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for _, text := range []string{
		"* * * * *", "7-9 */6 * * *", "0 0 1 * *", "30 2 * * *", "*/20 1-3 * mar,oct sun", "@every 7m", "TZ=America/New_York 30 1 * * *",
	} {
		c := newCron(text, "")
		c.Spec.TimeZone = new("Europe/Berlin")
		s, err := parse(c)
		require.NoError(t, err)
		for range 10 {
			after := at("2026-01-01T00:00:00Z").Add(time.Duration(r.Int64N(int64(365 * 24 * time.Hour))))
			until := after.Add(time.Duration(r.Int64N(int64(40 * time.Hour))))
			var want time.Time
			n := 0
			for next := s.Next(after); !next.After(until); next = s.Next(next) {
				want = next
				n++
			}
			require.Equal(t, want, crontab.Pending(s, after, time.Time{}, until).Latest, "%s after %s until %s", text, after, until)
			require.True(t, n == 0 || crontab.More(s, n-1, after, until))
			require.False(t, crontab.More(s, n, after, until))
		}
	}
}
