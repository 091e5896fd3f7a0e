package vary

import (
	"maps"
	"slices"
)

// queue holds tasks by rank. Tasks are deferred so that fields beyond the limit on edits cost nothing.
type queue map[int][]task

// task tries an edit of the field at steps. It may queue further tasks.
type task struct {
	steps []string
	run   func()
}

// drain yields tasks, lowest rank first, until none is left.
func (q queue) drain(yield func(task) bool) {
	for len(q) > 0 {
		rank := slices.Min(slices.Collect(maps.Keys(q)))
		tasks := q[rank]
		delete(q, rank)
		for _, t := range interleave(tasks, 0) {
			if !yield(t) {
				return
			}
		}
	}
}

// interleave orders tasks that share their first depth steps so that subtrees take turns.
func interleave(tasks []task, depth int) (out []task) {
	subtrees := map[string][]task{}
	for _, t := range tasks {
		if len(t.steps) == depth {
			out = append(out, t)
		} else {
			subtrees[t.steps[depth]] = append(subtrees[t.steps[depth]], t)
		}
	}
	turns := make([][]task, len(tasks))
	for _, step := range keys(subtrees) {
		for i, t := range interleave(subtrees[step], depth+1) {
			turns[i] = append(turns[i], t)
		}
	}
	return append(out, slices.Concat(turns...)...)
}
