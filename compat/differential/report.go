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
	groups    map[string]*group            // by signature
	open      map[openKey]int              // how often each difference that the oracle lists as open was seen
	intended  map[string]int               // by reason
	cases     []oracle.Case                // the findings file
	added     int
	unstable  int
}

// openKey identifies an open difference. Its signature alone would hide the same symptom on every other resource.
type openKey struct{ signature, resource string }

type tally struct{ sent, accepted int }

// group is the differences with one signature.
type group struct {
	count     int
	resources map[string]bool
	claimed   bool // it has a case, or a worker is shrinking one
	unstable  int
}

func newReport(o options) (*report, error) {
	r := &report{
		start: time.Now(), printed: time.Now(), families: map[string]int{}, coverage: map[string]map[string]*tally{},
		groups: map[string]*group{}, open: map[openKey]int{}, intended: map[string]int{},
	}
	var err error
	if r.cases, err = oracle.ReadCases(o.findings); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, c := range r.cases {
		r.group(c.Signature).claimed = true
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
				resource, _ := describe(c.Steps[c.Step])
				r.open[openKey{c.Signature, resource}] = 0
			}
		}
	}
	return r, nil
}

func (r *report) group(signature string) *group {
	if r.groups[signature] == nil {
		r.groups[signature] = &group{resources: map[string]bool{}}
	}
	return r.groups[signature]
}

// add counts a sequence and returns the differences that the caller must shrink.
func (r *report) add(family string, s oracle.Sequence, want []oracle.Answer, found []stepFinding) (fresh []stepFinding) {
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
		resource, _ := describe(s[f.step])
		if n, ok := r.open[openKey{f.Signature, resource}]; ok {
			r.open[openKey{f.Signature, resource}] = n + 1
			continue
		}
		g := r.group(f.Signature)
		g.count++
		g.resources[resource] = true
		if !g.claimed {
			g.claimed = true
			fresh = append(fresh, f)
		}
	}
	if time.Since(r.printed) > 30*time.Second {
		r.printed = time.Now()
		fmt.Printf("# %s: %d sequences, %d new differences\n", time.Since(r.start).Round(time.Second), r.sequences, r.added)
	}
	return fresh
}

func (r *report) addUnstable(seed uint64, step oracle.Step, f stepFinding) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.unstable++
	g := r.group(f.Signature)
	if g.unstable++; g.unstable == 1 {
		fmt.Printf("unstable (seed %d): %s\n\t%s %s\n\t%s\n", seed, f.Signature, step.Method, step.Path, clip(f.Detail))
	}
	g.claimed = false
}

func (r *report) addCase(o options, seed uint64, c oracle.Case, detail string) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.added++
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

// finish prints the summary. It returns an error if there were differences that the oracle does not list.
func (r *report) finish(o options) error {
	unlisted, open := 0, 0
	for _, signature := range slices.Sorted(maps.Keys(r.groups)) {
		g := r.groups[signature]
		if g.count == 0 || !g.claimed {
			continue
		}
		unlisted++
		fmt.Printf("different %d times: %s %v\n", g.count, signature, clip(fmt.Sprint(slices.Sorted(maps.Keys(g.resources)))))
	}
	for key, n := range r.open {
		if n > 0 {
			open++
			fmt.Printf("open %d times: %s [%s]\n", n, key.signature, key.resource)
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
	fmt.Printf("# signatures: %d different (%d of them new), %d open; %d unstable differences\n", unlisted, r.added, open, r.unstable)
	fmt.Printf("# CPU time: kube-apiserver %.0fs, etcd %.0fs, Keelson %.0fs\n", r.referenceCPU.Seconds(), r.etcdCPU.Seconds(), r.keelsonCPU.Seconds())
	if unlisted > 0 {
		return fmt.Errorf("%d differences are neither intended nor open: see %s", unlisted, o.findings)
	}
	return nil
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
	if len(rest) > 2 && rest[0] == "namespaces" && rest[2] != "status" && rest[2] != "finalize" {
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
