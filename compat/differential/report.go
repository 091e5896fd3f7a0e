package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/keelson-dev/keelson/compat/oracle"
)

// report collects the results of a search.
type report struct {
	start                             time.Time
	referenceCPU, etcdCPU, keelsonCPU time.Duration

	mu        sync.Mutex
	printed   time.Time
	sequences int
	families  map[string]int
	coverage  map[string]map[string]*tally // by resource and verb
	different map[symptom][]uint64         // the seeds of the unlisted differences that recur
	open      map[symptom]int              // how often each difference that the oracle lists as open was seen
	intended  map[string]int               // by reason
	cases     []oracle.Case                // the findings file
	unstable  int
}

// symptom groups differences. A signature alone would hide another cause on another resource.
type symptom struct{ signature, resource string }

func symptomOf(step oracle.Step, signature string) symptom {
	resource, _ := describe(step)
	return symptom{signature, resource}
}

func (s symptom) String() string { return s.signature + " [" + s.resource + "]" }

type tally struct{ sent, accepted int }

func newReport(o options) (*report, error) {
	r := &report{
		start: time.Now(), printed: time.Now(), families: map[string]int{}, coverage: map[string]map[string]*tally{},
		different: map[symptom][]uint64{}, open: map[symptom]int{}, intended: map[string]int{},
	}
	var err error
	if r.cases, err = oracle.ReadCases(o.findings); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	names, err := filepath.Glob(filepath.Join(o.testdata, "cases", "*.jsonl"))
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		recorded, err := oracle.ReadCases(name)
		if err != nil {
			return nil, err
		}
		for _, c := range recorded {
			if c.Open {
				r.open[symptomOf(c.Steps[c.Step], c.Signature)] = 0
			}
		}
	}
	return r, nil
}

// add counts a sequence and returns its differences that are neither intended nor open.
func (r *report) add(family string, s oracle.Sequence, want []oracle.Answer, found []stepFinding) (unlisted []stepFinding) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.sequences++
	r.families[family]++
	for i, step := range s {
		if want[i].Status == 0 || step.Cleanup || step.Unchecked {
			continue
		}
		resource, verb := describe(step)
		if r.coverage[resource] == nil {
			r.coverage[resource] = map[string]*tally{}
		}
		if r.coverage[resource][verb] == nil {
			r.coverage[resource][verb] = &tally{}
		}
		t := r.coverage[resource][verb]
		if t.sent++; want[i].Succeeded() {
			t.accepted++
		}
	}
	for _, f := range found {
		if f.Reason != "" {
			r.intended[f.Reason]++
			continue
		}
		key := symptomOf(s[f.step], f.Signature)
		if _, ok := r.open[key]; ok {
			r.open[key]++
			continue
		}
		unlisted = append(unlisted, f)
	}
	if time.Since(r.printed) > 30*time.Second {
		r.printed = time.Now()
		fmt.Printf("# %s: %d sequences, %d symptoms of unlisted differences\n", time.Since(r.start).Round(time.Second), r.sequences, len(r.different))
	}
	return unlisted
}

func (r *report) addUnstable(seed uint64, step oracle.Step, f stepFinding) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.unstable++
	fmt.Printf("unstable (seed %d): %s\n\t%s %s\n\t%s\n", seed, f.Signature, step.Method, step.Path, clip(f.Detail))
}

// addRecurring counts a difference that recurs. It reports whether the findings need a case for it, and otherwise prints it.
func (r *report) addRecurring(seed uint64, c oracle.Case, detail string) (first bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	key := symptomOf(c.Steps[c.Step], c.Signature)
	r.different[key] = append(r.different[key], seed)
	recorded := slices.ContainsFunc(r.cases, func(c oracle.Case) bool { return symptomOf(c.Steps[c.Step], c.Signature) == key })
	if len(r.different[key]) == 1 && !recorded {
		return true
	}
	fmt.Printf("again (seed %d): %s\n\t%s\n", seed, key, clip(detail))
	return false
}

func (r *report) addCase(o options, seed uint64, c oracle.Case, detail string) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.cases = append(r.cases, c)
	fmt.Printf("new (seed %d): ", seed)
	printCase(c, detail)
	return oracle.WriteCases(o.findings, r.cases)
}

func printCase(c oracle.Case, detail string) {
	fmt.Println(c.Signature)
	for _, step := range c.Steps[:c.Step+1] {
		line := strings.Join(strings.Fields(step.Method+" "+step.Path+" "+step.Type+" "+step.Accept), " ")
		if len(step.Edits) > 0 {
			line += " edits " + clip(compact(step.Edits))
		}
		if step.Body != nil {
			line += " " + clip(compact(step.Body))
		}
		fmt.Printf("\t%s\n", line)
	}
	fmt.Printf("\t=> %s\n", clip(detail))
}

func compact(v any) string {
	data, err := json.Marshal(v)
	if err != nil {
		return err.Error()
	}
	return string(data)
}

// clip shortens a long text by removing its middle.
func clip(text string) string {
	const half = 400
	if len(text) <= 2*half {
		return text
	}
	return text[:half] + " ... " + text[len(text)-half:]
}

// finish prints the summary. It returns the number of differences that the oracle does not list.
func (r *report) finish(o options) int {
	unlisted, open := 0, 0
	for _, key := range slices.SortedFunc(maps.Keys(r.different), func(a, b symptom) int { return strings.Compare(a.String(), b.String()) }) {
		seeds := slices.Sorted(slices.Values(r.different[key]))
		unlisted += len(seeds)
		fmt.Printf("different %d times: %s, seeds %s\n", len(seeds), key, clip(fmt.Sprint(seeds)))
	}
	for key, n := range r.open {
		if n > 0 {
			open += n
			fmt.Printf("open %d times: %s\n", n, key)
		}
	}
	for _, reason := range slices.Sorted(maps.Keys(r.intended)) {
		fmt.Printf("intended %d times: %s\n", r.intended[reason], reason)
	}
	var all, writes tally
	pairs, succeeded := 0, 0
	for _, resource := range slices.Sorted(maps.Keys(r.coverage)) {
		line := resource + ":"
		for _, verb := range slices.Sorted(maps.Keys(r.coverage[resource])) {
			t := r.coverage[resource][verb]
			line += fmt.Sprintf(" %s %d/%d", verb, t.accepted, t.sent)
			pairs, succeeded, all.sent = pairs+1, succeeded+min(t.accepted, 1), all.sent+t.sent
			if !slices.Contains([]string{"get", "list", "watch"}, verb) {
				writes.sent, writes.accepted = writes.sent+t.sent, writes.accepted+t.accepted
			}
		}
		if o.coverage {
			fmt.Println(line)
		}
	}
	fmt.Printf("# %d sequences from seed %d %v, %d requests, %d of %d writes accepted\n", r.sequences, o.seed, r.families, all.sent, writes.accepted, writes.sent)
	fmt.Printf("# %d resources and subresources, %d pairs of resource and verb, %d of them accepted at least once\n", len(r.coverage), pairs, succeeded)
	fmt.Printf("# differences: %d unlisted, %d open, %d unstable\n", unlisted, open, r.unstable)
	fmt.Printf("# CPU time: kube-apiserver %.0fs, etcd %.0fs, Keelson %.0fs\n", r.referenceCPU.Seconds(), r.etcdCPU.Seconds(), r.keelsonCPU.Seconds())
	return unlisted
}

// describe returns the resource and verb of a step. Each patch type is a verb.
func describe(step oracle.Step) (resource, verb string) {
	path, query, _ := strings.Cut(step.Path, "?")
	parts := strings.Split(strings.Trim(path, "/"), "/")
	prefix := 2
	if parts[0] == "apis" {
		prefix = 3
	}
	if len(parts) <= prefix || !strings.HasPrefix(parts[0], "api") {
		return "discovery", "get"
	}
	version, rest := strings.Join(parts[1:prefix], "/"), parts[prefix:]
	namespaced := len(rest) > 2 && rest[0] == "namespaces" && rest[2] != "status" && rest[2] != "finalize"
	if namespaced {
		rest = rest[2:]
	}
	if resource = version + "/" + rest[0]; strings.Contains(resource, "${id}") {
		resource = "custom"
	}
	if len(rest) > 2 {
		resource += "/" + rest[2]
	}
	switch {
	case step.Method == http.MethodPatch:
		return resource, strings.TrimSuffix(strings.TrimSuffix(strings.TrimPrefix(step.Type, "application/"), "+json"), "+yaml")
	case strings.Contains(query, "watch=true"):
		return resource, "watch"
	case step.Method == http.MethodGet && len(rest) == 1:
		return resource, "list"
	case step.Method == http.MethodDelete && len(rest) == 1:
		return resource, "deletecollection"
	case step.Method == http.MethodPost:
		return resource, "create"
	case step.Method == http.MethodPut:
		return resource, "update"
	}
	return resource, strings.ToLower(step.Method)
}
