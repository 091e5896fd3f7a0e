package explore

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keelson-dev/keelson/internal/collection/syncmap"
	"github.com/keelson-dev/keelson/internal/files"
)

// coverageVariable names the file with the coverageRequest of a child process.
const coverageVariable = "KEELSON_COVERAGE_REQUEST"

// startDir is where the test binary has started. A test may have left it.
var startDir, _ = os.Getwd()

// coverageRequest asks a child process to repeat runs of a search. A test binary writes its coverage profile only when it exits.
type coverageRequest struct {
	Search string   // distinguishes it from other searches of the test
	Start  float64  // the coverage before the search
	Gains  []string // the replay lines of the runs that have raised the coverage
	All    []string // those of all runs
}

// searchCounts has the number of searches of each *testing.T that is running.
var searchCounts syncmap.Map

func (s *search) newCoverageRequest() coverageRequest {
	t := s.t
	stored, _ := searchCounts.Load(t)
	earlier, _ := stored.(int)
	searchCounts.Store(t, earlier+1)
	t.Cleanup(func() { searchCounts.Delete(t) })
	id := fmt.Sprintln(t.Name(), earlier, s.cfg.Seed, s.cfg.Only, s.cfg.Skip, s.cfg.Runs, s.cfg.Shard)
	return coverageRequest{Search: id, Start: testing.Coverage()}
}

// add notes a run. before is the coverage at its start.
func (c *coverageRequest) add(p plan, before float64) {
	if testing.CoverMode() == "" {
		return
	}
	if !slices.Contains(c.All, p.String()) {
		c.All = append(c.All, p.String())
	}
	if testing.Coverage() > before && !slices.Contains(c.Gains, p.String()) {
		c.Gains = append(c.Gains, p.String())
	}
}

// reachSummary reports which parts of the reconcilers' code has not run. Its time must not count against the search, so it comes after the
// end.
func (s *search) reachSummary() []string {
	const most = 8
	nothingToReport := s.program == nil || s.program.IsEmpty()
	switch {
	case nothingToReport || os.Getenv(coverageVariable) != "":
		return nil
	case testing.CoverMode() == "":
		return []string{"to see which code has not run, add -coverpkg with the operator's packages to go test"}
	}
	profile, err := s.profile()
	if err != nil {
		s.notice("the coverage is not known: %v", err)
		return nil
	}
	reach := s.program.Reach(profile)
	if reach.Statements == 0 {
		s.notice("the coverage is not known: -coverpkg must include the reconcilers' packages, and Go does not measure test files")
		return nil
	}
	const text = "%d%% of the reconcilers' statements ran (%d of %d)"
	lines := []string{fmt.Sprintf(text, 100*reach.Ran/reach.Statements, reach.Ran, reach.Statements)}
	if len(reach.Missed) > 0 {
		lines[0] += "; the largest branches that did not:"
	}
	for _, b := range reach.Missed[:min(len(reach.Missed), most)] {
		lines = append(lines, fmt.Sprintf("  %s (%d): %s", b.Place, b.Statements, shorten(b.Condition, 160)))
	}
	return lines
}

// profile runs the test in a child process, and returns its coverage profile.
func (s *search) profile() (string, error) {
	dir := s.t.TempDir()
	request, profile := filepath.Join(dir, "request.json"), filepath.Join(dir, "profile.txt")
	binary, err := os.Executable()
	if err = errors.Join(err, files.ReplacePath(request, []byte(encode(s.coverage)), 0o600)); err != nil {
		return "", err
	}
	var pattern []string
	for name := range strings.SplitSeq(s.t.Name(), "/") {
		pattern = append(pattern, "^"+regexp.QuoteMeta(name)+"$")
	}
	args := []string{"-test.run=" + strings.Join(pattern, "/"), "-test.coverprofile=" + profile}
	args = append(args, ownArguments(flag.CommandLine, os.Args[1:])...)
	ctx := s.t.Context()
	if !s.budget.limit.IsZero() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Until(s.budget.limit)/2) // other tests need time too
		defer cancel()
	}
	child := exec.CommandContext(ctx, binary, args...)
	child.Dir, child.Env = startDir, append(os.Environ(), coverageVariable+"="+request, AcceptVariable+"=0")
	child.WaitDelay = time.Second // a process that it has started may keep its output open
	output, runErr := child.CombinedOutput()
	data, err := os.ReadFile(profile)
	switch _, pending := os.Stat(request); {
	case ctx.Err() != nil:
		return "", errors.New("the time ran out: raise go test -timeout")
	case pending == nil || err != nil:
		return "", fmt.Errorf("a second process of the test has not repeated the search: %w\n%s", errors.Join(runErr, err, errNotReached),
			shorten(string(output), 1000))
	}
	return string(data), nil
}

// ownArguments returns the arguments of a test binary without the flags of package testing, except -test.short. They are passed as they
// were given, because a flag's Value need not be able to print what it has parsed.
func ownArguments(defined *flag.FlagSet, args []string) (own []string) {
	replay := flag.NewFlagSet("", flag.ContinueOnError)
	replay.SetOutput(io.Discard)
	defined.VisitAll(func(f *flag.Flag) {
		define := replay.Func
		if b, ok := f.Value.(interface{ IsBoolFlag() bool }); ok && b.IsBoolFlag() {
			define = replay.BoolFunc
		}
		define(f.Name, "", func(value string) error {
			if !strings.HasPrefix(f.Name, "test.") || f.Name == "test.short" {
				own = append(own, "-"+f.Name+"="+value)
			}
			return nil
		})
	})
	_ = replay.Parse(args) // this process has parsed them already
	return own
}

var errNotReached = errors.New("the test must get there when it runs alone")

// serveCoverageRequest does not return if this process is a child that must repeat runs of this search. It removes the request when that
// is done.
func (s *search) serveCoverageRequest() {
	s.t.Helper()
	path := os.Getenv(coverageVariable)
	var request coverageRequest
	if data, err := os.ReadFile(path); err != nil || json.Unmarshal(data, &request) != nil || request.Search != s.coverage.Search {
		return
	}
	lines := request.Gains
	if request.Start > s.coverage.Start { // earlier tests have run some of the code, so any run may be the one that reaches it
		lines = request.All
	}
	s.announce, s.accepted = func(*Finding) {}, &accepted{}
	s.beginReplay(plan{seed: s.cfg.Seed}.String(), s.cfg.Seed)
	if ref := s.prepare(plan{seed: s.cfg.Seed}, nil); ref != nil {
		inputs := newInputSearch(s, ref)
		var steps []string
		current := ref
		for _, line := range lines {
			p, _ := parsePlan(line) // the parent has written it
			switch {
			case p.experiment != "":
				inputs.replay(p.experiment)
				continue
			case len(p.edits) == 0:
				current, steps = ref, nil
			case !slices.Equal(steps, p.edits):
				current, _ = inputs.referenceWith(p.edits)
				steps = p.edits
			}
			if current != nil && len(p.faults) > 0 {
				(&faultSearch{search: s, ref: current}).try(p.faults...)
			}
		}
	}
	if err := os.Remove(path); err != nil {
		s.t.Fatal(err)
	}
	s.t.SkipNow()
}
