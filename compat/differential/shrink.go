package main

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/keelson-dev/keelson/compat/oracle"
)

// shrinker reduces a sequence while it keeps showing a difference with one signature.
type shrinker struct {
	pair   *pair
	best   oracle.Case
	detail string
	runs   int // that are left
	err    error
}

// recurrences is how often in a row a difference must show again. Some depend on the second in which a request arrives, or on the order of a Go map.
const recurrences = 4

// reproduce runs a sequence again. It returns nil unless a difference with the signature recurs each time.
func reproduce(ctx context.Context, p *pair, s oracle.Sequence, signature string) (*shrinker, error) {
	k := &shrinker{pair: p, best: oracle.Case{Signature: signature}, runs: recurrences}
	for range recurrences {
		if !k.accept(ctx, s) {
			return nil, k.err
		}
	}
	return k, nil
}

// shrink reduces the best case in at most this many runs.
func (k *shrinker) shrink(ctx context.Context, runs int) error {
	k.runs = runs
	for i := k.best.Step - 1; i >= 0; i-- {
		if i < k.best.Step && !k.best.Steps[i].Cleanup && k.best.Steps[i].Until == "" {
			k.accept(ctx, slices.Delete(slices.Clone(k.best.Steps), i, i+1))
		}
	}
	for i := k.best.Step; i >= 0; i-- {
		k.options(ctx, i)
	}
	for i := k.best.Step; i >= 0; i-- {
		k.body(ctx, i)
	}
	return k.err
}

// accept runs s and makes it the best case if it shows the difference.
func (k *shrinker) accept(ctx context.Context, s oracle.Sequence) bool {
	if k.runs == 0 || k.err != nil {
		return false
	}
	k.runs--
	want, found, err := k.pair.compare(ctx, s)
	k.err = err
	i := slices.IndexFunc(found, func(f stepFinding) bool { return f.Signature == k.best.Signature && f.Reason == "" })
	if i < 0 {
		return false
	}
	n := found[i].step
	cleanup := slices.DeleteFunc(slices.Clone(s[n+1:]), func(step oracle.Step) bool { return !step.Cleanup })
	k.best.Steps, k.best.Step, k.best.Want, k.detail = slices.Concat(s[:n+1], cleanup), n, want[n], found[i].Detail
	return true
}

// change tries the best case with step i modified.
func (k *shrinker) change(ctx context.Context, i int, modify func(*oracle.Step)) bool {
	if i > k.best.Step {
		return false
	}
	s := slices.Clone(k.best.Steps)
	modify(&s[i])
	return k.accept(ctx, s)
}

// options drops the edits and query parameters of step i one at a time. It keeps dryRun, which isolates some steps.
func (k *shrinker) options(ctx context.Context, i int) {
	if i > k.best.Step {
		return
	}
	step := k.best.Steps[i]
	for e := len(step.Edits) - 1; e >= 0; e-- {
		k.change(ctx, i, func(s *oracle.Step) { s.Edits = slices.Delete(slices.Clone(s.Edits), e, e+1) })
	}
	path, query, _ := strings.Cut(step.Path, "?")
	if query == "" || step.Fixed || step.Cleanup {
		return
	}
	parameters := strings.Split(query, "&")
	for p := len(parameters) - 1; p >= 0; p-- {
		if slices.ContainsFunc([]string{"dryRun=All", "${id}", "%7Bid%7D", "watch=", "timeoutSeconds=", "fieldManager="}, func(keep string) bool { return strings.Contains(parameters[p], keep) }) {
			continue
		}
		rest := slices.Delete(slices.Clone(parameters), p, p+1)
		if k.change(ctx, i, func(s *oracle.Step) { s.Path = strings.TrimSuffix(path+"?"+strings.Join(rest, "&"), "?") }) {
			parameters = rest
		}
	}
}

// body removes fields from the body of step i, the largest first.
func (k *shrinker) body(ctx context.Context, i int) {
	if i > k.best.Step || k.best.Steps[i].Fixed || k.best.Steps[i].Cleanup {
		return
	}
	step := k.best.Steps[i]
	if step.From != "" && k.change(ctx, i, func(s *oracle.Step) { s.Body = nil }) {
		return
	}
	type part struct {
		path []any
		size int
	}
	var parts []part
	var walk func(path []any, v any) int
	walk = func(path []any, v any) int {
		size := 1
		switch v := v.(type) {
		case map[string]any:
			for _, key := range slices.Sorted(maps.Keys(v)) {
				if !strings.Contains(key, `"`) {
					size += walk(append(slices.Clone(path), key), v[key])
				}
			}
		case []any:
			for n, item := range v {
				size += walk(append(slices.Clone(path), n), item)
			}
		}
		if len(path) > 0 && size > 2 && !strings.Contains(compact(v), "${i") {
			parts = append(parts, part{path, size})
		}
		return size
	}
	walk(nil, step.Body)
	slices.SortStableFunc(parts, func(a, b part) int { return b.size - a.size })
	for _, p := range parts {
		if i <= k.best.Step && oracle.At(k.best.Steps[i].Body, p.path) != nil {
			k.change(ctx, i, func(s *oracle.Step) {
				s.Body = oracle.Apply(s.Body, oracle.Edit{Path: oracle.JoinPath(p.path), Remove: true})
			})
		}
	}
}
