package job

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/controller/internal/elapsed"
	"github.com/keelson-dev/keelson/internal/workload/indexes"
)

// tries is the state of the indexes of a Job with backoffLimitPerIndex. An index's failure count is stored on its pods: each pod carries
// over the count of its predecessor. Source: KEP-3850.
type tries struct {
	failed indexes.Set         // indexes that are not retried
	last   map[int]*corev1.Pod // the last failed pod of each index that awaits a retry; until then its finalizer preserves its count
}

func perIndex(j *batchv1.Job) bool { return indexed(j) && j.Spec.BackoffLimitPerIndex != nil }

// try classifies the indexes that have failed. p.completed must be set.
func (p *planning) try() {
	if !perIndex(p.job) {
		return
	}
	p.tries = tries{last: make(map[int]*corev1.Pod)}
	if s := p.job.Status.FailedIndexes; s != nil {
		p.tries.failed = indexes.Parse(*s, p.completions)
	}
	busy := make(map[int]bool)
	for _, pod := range p.pods {
		if active(pod) || (tracked(pod) && pod.Status.Phase == corev1.PodSucceeded) {
			busy[indexOf(pod, p.completions)] = true
		}
	}
	exhausted := make(map[int]bool)
	for _, pod := range p.pods {
		i := indexOf(pod, p.completions)
		finished := p.completed.Has(i) || p.tries.failed.Has(i) || exhausted[i]
		needsNoRetry := i < 0 || busy[i] || finished
		if needsNoRetry || !tracked(pod) || !failed(p.job, pod) {
			continue
		}
		v := judge(p.job, pod)
		before := p.tries.last[i]
		switch {
		case v.failIndex || (v.counts && number(pod, batchv1.JobIndexFailureCountAnnotation) >= int(*p.job.Spec.BackoffLimitPerIndex)):
			exhausted[i] = true
			delete(p.tries.last, i)
		case before == nil || isEarlierTry(before, pod):
			p.tries.last[i] = pod
		}
	}
	p.tries.failed = p.tries.failed.Union(indexes.Of(slices.Collect(maps.Keys(exhausted))...))
	text := p.tries.failed.String()
	p.d.status.FailedIndexes = &text
}

func isEarlierTry(a, b *corev1.Pod) bool {
	return failures(a) < failures(b) || (failures(a) == failures(b) && endedAt(a).Before(endedAt(b)))
}

// count copies the failure count to a new pod from the pod that it replaces. before is nil for the first pod of an index.
func count(j *batchv1.Job, pod, before *corev1.Pod) {
	counted, ignored := 0, 0
	if before != nil {
		counted, ignored = number(before, batchv1.JobIndexFailureCountAnnotation), number(before, batchv1.JobIndexIgnoredFailureCountAnnotation)
		if judge(j, before).counts {
			counted++
		} else {
			ignored++
		}
	}
	pod.Annotations = with(pod.Annotations, batchv1.JobIndexFailureCountAnnotation, strconv.Itoa(counted))
	if ignored > 0 {
		pod.Annotations[batchv1.JobIndexIgnoredFailureCountAnnotation] = strconv.Itoa(ignored)
	}
}

// failures returns how many pods of the same index failed before this one.
func failures(p *corev1.Pod) int {
	return number(p, batchv1.JobIndexFailureCountAnnotation) + number(p, batchv1.JobIndexIgnoredFailureCountAnnotation)
}

func number(p *corev1.Pod, annotation string) int {
	n, err := strconv.Atoi(p.Annotations[annotation])
	if err != nil {
		return 0
	}
	return max(0, n)
}

// wait returns how long an index must wait for its next pod.
func (t tries) wait(index int, now elapsed.Instant) time.Duration {
	before := t.last[index]
	if before == nil {
		return 0
	}
	return delay(failures(before)+1, endedAt(before), now)
}

// succeeds returns a message that names the rule of the success policy that is met, or "" if none is. Source: KEP-3998.
func succeeds(policy *batchv1.SuccessPolicy, completed indexes.Set, completions int) string {
	if policy == nil || completed.Len() == 0 {
		return ""
	}
	for i, rule := range policy.Rules {
		have, all := completed.Len(), completions
		if rule.SucceededIndexes != nil {
			have, all = 0, 0
			for first, last := range indexes.Ranges(*rule.SucceededIndexes, completions) {
				have += completed.Count(first, last)
				all += last - first + 1
			}
		}
		allSucceeded := all > 0 && have == all
		if allSucceeded || (rule.SucceededCount != nil && have >= int(*rule.SucceededCount)) {
			return fmt.Sprintf("Matched rules at index %d", i)
		}
	}
	return ""
}
