package job

import (
	"fmt"
	"maps"
	"slices"
	"strconv"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/internal/indexes"
)

// parseIndexes reads numbers as status.completedIndexes writes them, such as "0,2-4". Only those below limit count;
// what can't be read is skipped, since a status may have been written by anyone.
func parseIndexes(text string, limit int) map[int]bool {
	out := make(map[int]bool)
	for first, last := range indexes.Ranges(text, limit) {
		for i := first; i <= last; i++ {
			out[i] = true
		}
	}
	return out
}

// maxIndexes is how many finished indexes of one Job the controller holds in memory.
const maxIndexes = 10_000_000

// checkIndexes rejects a status with more than maxIndexes. A few bytes can name billions, and parsing them would crash the process at every start.
func checkIndexes(j *batchv1.Job) error {
	if !indexed(j) || j.Spec.Completions == nil {
		return nil
	}
	text := j.Status.CompletedIndexes
	if j.Status.FailedIndexes != nil {
		text += "," + *j.Status.FailedIndexes
	}
	var n int64
	for first, last := range indexes.Ranges(text, int(*j.Spec.Completions)) {
		n += int64(last-first) + 1
	}
	if n > maxIndexes {
		return fmt.Errorf("status.completedIndexes and status.failedIndexes list %d indexes: the controller handles at most %d", n, maxIndexes)
	}
	return nil
}

// countIn counts the indexes of set from first to last. A range in a spec can hold billions, so it walks whichever is smaller.
func countIn(set map[int]bool, first, last int) (n int) {
	if last-first < len(set) {
		for i := first; i <= last; i++ {
			if set[i] {
				n++
			}
		}
		return n
	}
	for i := range set {
		if first <= i && i <= last {
			n++
		}
	}
	return n
}

// formatIndexes is the reverse: ranges of three or more are written with a dash.
func formatIndexes(set map[int]bool) string {
	return indexes.Of(slices.Collect(maps.Keys(set))...).String()
}

// indexOf is a pod's completion index; -1 when it has none that the Job has.
func indexOf(p *corev1.Pod, completions int) int {
	i, err := strconv.Atoi(p.Annotations[batchv1.JobCompletionIndexAnnotation])
	if err != nil || i < 0 || i >= completions {
		return -1
	}
	return i
}
