package job

import (
	"fmt"
	"iter"
	"slices"
	"strconv"
	"strings"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
)

// parseIndexes reads numbers as status.completedIndexes writes them, such as "0,2-4". Only those below limit count;
// what can't be read is skipped, since a status may have been written by anyone.
func parseIndexes(text string, limit int) map[int]bool {
	out := make(map[int]bool)
	for first, last := range indexRanges(text, limit) {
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
	for first, last := range indexRanges(text, int(*j.Spec.Completions)) {
		n += int64(last-first) + 1
	}
	if n > maxIndexes {
		return fmt.Errorf("status.completedIndexes and status.failedIndexes list %d indexes: the controller handles at most %d", n, maxIndexes)
	}
	return nil
}

// indexRanges yields the first and last index of each range that parseIndexes would read.
func indexRanges(text string, limit int) iter.Seq2[int, int] {
	return func(yield func(first, last int) bool) {
		for part := range strings.SplitSeq(text, ",") {
			first, last, isRange := strings.Cut(part, "-")
			from, err := strconv.Atoi(first)
			if err != nil || from < 0 {
				continue
			}
			to := from
			if isRange {
				if to, err = strconv.Atoi(last); err != nil {
					continue
				}
			}
			if to = min(to, limit-1); from <= to && !yield(from, to) {
				return
			}
		}
	}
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
	var sorted []int
	for i := range set {
		sorted = append(sorted, i)
	}
	slices.Sort(sorted)
	var parts []string
	for i := 0; i < len(sorted); {
		end := i
		for end+1 < len(sorted) && sorted[end+1] == sorted[end]+1 {
			end++
		}
		switch end - i {
		case 0:
			parts = append(parts, strconv.Itoa(sorted[i]))
		case 1:
			parts = append(parts, strconv.Itoa(sorted[i]), strconv.Itoa(sorted[end]))
		default:
			parts = append(parts, strconv.Itoa(sorted[i])+"-"+strconv.Itoa(sorted[end]))
		}
		i = end + 1
	}
	return strings.Join(parts, ",")
}

// indexOf is a pod's completion index; -1 when it has none that the Job has.
func indexOf(p *corev1.Pod, completions int) int {
	i, err := strconv.Atoi(p.Annotations[batchv1.JobCompletionIndexAnnotation])
	if err != nil || i < 0 || i >= completions {
		return -1
	}
	return i
}
