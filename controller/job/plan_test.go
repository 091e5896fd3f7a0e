package job

import (
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/controller/internal/elapsed"
	"github.com/keelson-dev/keelson/internal/workload/indexes"
)

var epoch = time.Unix(1e9, 0)

// A few bytes of a status can name billions of indexes.
func TestLargeRangesOfIndexesAreCheap(t *testing.T) {
	j := newJob(10_000_000)
	j.Spec.CompletionMode, j.Spec.Parallelism = new(batchv1.IndexedCompletion), new(int32(2))
	j.Spec.BackoffLimit, j.Spec.BackoffLimitPerIndex = new(int32(6)), new(int32(1))
	j.Spec.SuccessPolicy = &batchv1.SuccessPolicy{Rules: []batchv1.SuccessPolicyRule{{SucceededIndexes: new("0-9999999")}}}
	j.Status.CompletedIndexes, j.Status.FailedIndexes = "1-4999999", new("5000000-9999997")
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	d := plan(j, nil, elapsed.Instant{Time: epoch})
	runtime.ReadMemStats(&after)
	require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(1<<20))
	require.Equal(t, []int{0, 9_999_998}, d.create)
	require.EqualValues(t, 4_999_999, d.status.Succeeded)
}

func newJob(completions int32) *batchv1.Job {
	return &batchv1.Job{ObjectMeta: metav1.ObjectMeta{Name: "work", UID: "j"}, Spec: batchv1.JobSpec{Completions: &completions, Parallelism: &completions}}
}

func newTestPod(name string, phase corev1.PodPhase, ended time.Duration, finalizers ...string) *corev1.Pod {
	return &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Name: name, UID: types.UID(name), Finalizers: finalizers},
		Status: corev1.PodStatus{Phase: phase, ContainerStatuses: []corev1.ContainerStatus{{State: corev1.ContainerState{
			Terminated: &corev1.ContainerStateTerminated{ExitCode: 1, FinishedAt: metav1.NewTime(epoch.Add(ended))},
		}}}},
	}
}

func TestBackoffGrows(t *testing.T) {
	j := newJob(1)
	var pods []*corev1.Pod
	for i, want := range []time.Duration{10, 20, 40, 80, 160, 320, 600, 600} {
		pods = append(pods, newTestPod(string(rune('a'+i)), corev1.PodFailed, time.Duration(i)*time.Second))
		now := epoch.Add(time.Duration(i) * time.Second)
		require.Equal(t, want*time.Second, backoff(j, pods, elapsed.Instant{Time: now}))
		require.Equal(t, (want-3)*time.Second, backoff(j, pods, elapsed.Instant{Time: now.Add(3 * time.Second)}))
		require.Zero(t, backoff(j, pods, elapsed.Instant{Time: now.Add(time.Hour)}))
	}
	pods = append(pods, newTestPod("good", corev1.PodSucceeded, 5*time.Second))
	require.Equal(t, 20*time.Second, backoff(j, pods, elapsed.Instant{Time: epoch.Add(7 * time.Second)}), "only the two failures after the success count")
}

// TestAccounting goes through the steps of counting one pod, with each step repeated.
func TestAccounting(t *testing.T) {
	j := newJob(2)
	pod := newTestPod("a", corev1.PodFailed, 0, batchv1.JobTrackingFinalizer)
	now := epoch.Add(time.Hour)
	for range 3 { // the uid is noted, however often
		d := plan(j, []*corev1.Pod{pod}, elapsed.Instant{Time: now})
		require.Equal(t, []types.UID{"a"}, d.status.UncountedTerminatedPods.Failed)
		require.Zero(t, d.status.Failed)
		require.Equal(t, []*corev1.Pod{pod}, d.release)
		j.Status = d.status
	}
	pod.Finalizers = nil
	for range 3 { // it is counted once
		d := plan(j, []*corev1.Pod{pod}, elapsed.Instant{Time: now})
		require.Nil(t, d.status.UncountedTerminatedPods)
		require.Equal(t, int32(1), d.status.Failed)
		require.Empty(t, d.release)
		j.Status = d.status
	}
}

func TestPodsToMakeAndDelete(t *testing.T) {
	running := func(names ...string) (out []*corev1.Pod) {
		for _, name := range names {
			out = append(out, newTestPod(name, corev1.PodRunning, 0, batchv1.JobTrackingFinalizer))
		}
		return out
	}
	number := func(n int32) *int32 { return &n }
	for _, c := range []struct {
		name                     string
		parallelism, completions *int32
		succeeded                int32
		pods                     []*corev1.Pod
		create, discard          int
	}{
		{"start", number(3), number(5), 0, nil, 3, 0},
		{"few are left", number(3), number(5), 4, nil, 1, 0},
		{"enough run", number(3), number(5), 0, running("a", "b", "c"), 0, 0},
		{"parallelism lowered", number(1), number(5), 0, running("a", "b", "c"), 0, 2},
		{"parallelism zero", number(0), number(5), 0, running("a"), 0, 1},
		{"no completions asked for", number(3), number(0), 0, running("a"), 0, 1},
		{"work queue", number(3), nil, 0, running("a"), 2, 0},
		{"work queue with a success", number(3), nil, 1, running("a"), 0, 0},
	} {
		j := newJob(0)
		j.Spec.Parallelism, j.Spec.Completions, j.Status.Succeeded = c.parallelism, c.completions, c.succeeded
		d := plan(j, c.pods, elapsed.Instant{Time: epoch})
		require.Len(t, d.create, c.create, c.name)
		require.Len(t, d.discard, c.discard, c.name)
	}
}

func TestIndexesToMake(t *testing.T) {
	mode := batchv1.IndexedCompletion
	j := newJob(5)
	j.Spec.CompletionMode = &mode
	j.Status.CompletedIndexes = "1"
	at := func(name, index string) *corev1.Pod {
		p := newTestPod(name, corev1.PodRunning, 0, batchv1.JobTrackingFinalizer)
		p.Annotations = map[string]string{batchv1.JobCompletionIndexAnnotation: index}
		return p
	}
	d := plan(j, []*corev1.Pod{at("a", "2"), at("twice", "2"), at("done", "1"), at("none", "x"), at("beyond", "5")}, elapsed.Instant{Time: epoch})
	require.Equal(t, []int{0, 3, 4}, d.create)
	var discarded []string
	for _, p := range d.discard {
		discarded = append(discarded, p.Name)
	}
	require.ElementsMatch(t, []string{"twice", "done", "none", "beyond"}, discarded)
}

func TestRestartsCountOnFailure(t *testing.T) {
	j := newJob(1)
	limit := int32(2)
	j.Spec.BackoffLimit = &limit
	j.Spec.Template.Spec.RestartPolicy = corev1.RestartPolicyOnFailure
	p := newTestPod("a", corev1.PodRunning, 0)
	for n, want := range []bool{false, false, true} {
		p.Status.ContainerStatuses[0].RestartCount = int32(n)
		require.Equal(t, want, restarted(j, []*corev1.Pod{p}), "%d restarts", n)
	}
}

func TestSuccessRules(t *testing.T) {
	for _, c := range []struct {
		indexes string
		count   int32
		done    string
		met     bool
	}{
		{"0,2-3", 0, "0,2", false}, {"0,2-3", 0, "0-3", true}, {"0,2-3", 2, "1,2", false}, {"0,2-3", 2, "2,3", true},
		{"", 2, "4", false}, {"", 2, "1,4", true}, {"", 1, "", false}, {"x", 0, "0-9", false},
	} {
		rule := batchv1.SuccessPolicyRule{}
		if c.indexes != "" {
			rule.SucceededIndexes = &c.indexes
		}
		if c.count > 0 {
			rule.SucceededCount = &c.count
		}
		got := succeeds(&batchv1.SuccessPolicy{Rules: []batchv1.SuccessPolicyRule{rule}}, indexes.Parse(c.done, 10), 10)
		require.Equal(t, c.met, got != "", "%+v", c)
	}
}

// Each index waits for itself, and no other takes its turn.
func TestIndexesWaitByThemselves(t *testing.T) {
	j := newJob(5)
	j.Spec.CompletionMode, j.Spec.BackoffLimitPerIndex, j.Spec.Parallelism = new(batchv1.IndexedCompletion), new(int32(9)), new(int32(2))
	at := func(index, failures, ignored string, ended time.Duration) *corev1.Pod {
		p := newTestPod(index+"/"+failures, corev1.PodFailed, ended, batchv1.JobTrackingFinalizer)
		p.Annotations = map[string]string{
			batchv1.JobCompletionIndexAnnotation: index, batchv1.JobIndexFailureCountAnnotation: failures, batchv1.JobIndexIgnoredFailureCountAnnotation: ignored,
		}
		return p
	}
	pods := []*corev1.Pod{at("0", "1", "1", 5*time.Second), at("0", "0", "1", 0), at("1", "0", "", 0)}
	d := plan(j, pods, elapsed.Instant{Time: epoch.Add(12 * time.Second)})
	require.Equal(t, []int{1}, d.create)
	require.Equal(t, 33*time.Second, d.after, "40 s after the third failure")
	require.Equal(t, pods[1:2], d.release, "the older of two is not needed")
	next := newPod(j, 0, d.before[0])
	require.Equal(t, "2", next.Annotations[batchv1.JobIndexFailureCountAnnotation])
	require.Equal(t, "1", next.Annotations[batchv1.JobIndexIgnoredFailureCountAnnotation])
	require.Equal(t, "0", newPod(j, 3, d.before[3]).Annotations[batchv1.JobIndexFailureCountAnnotation])
}

func TestIgnoredFailuresBackOff(t *testing.T) {
	j := newJob(1)
	j.Spec.PodFailurePolicy = &batchv1.PodFailurePolicy{Rules: []batchv1.PodFailurePolicyRule{{
		Action:      batchv1.PodFailurePolicyActionIgnore,
		OnExitCodes: &batchv1.PodFailurePolicyOnExitCodesRequirement{Operator: batchv1.PodFailurePolicyOnExitCodesOpIn, Values: []int32{1}},
	}}}
	pods := []*corev1.Pod{newTestPod("a", corev1.PodFailed, 0), newTestPod("b", corev1.PodFailed, time.Second)}
	require.Equal(t, 20*time.Second, backoff(j, pods, elapsed.Instant{Time: epoch.Add(time.Second)}))
}
