package oracle

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	"golang.org/x/sync/errgroup"

	"github.com/keelson-dev/keelson/runtime/process"
	"github.com/keelson-dev/keelson/store"
)

var (
	peer   = flag.String("kube-apiserver", "", "compare with this program; without it the recorded answers are compared with")
	record = flag.Bool("record", false, "record the program's answers")
	show   = flag.String("show", "", "print the differences of the requests that match")
	keep   = flag.Bool("keep", false, "write what differs now into "+opened)
)

func TestMain(m *testing.M) {
	process.Main()
	goleak.VerifyTestMain(m, goleak.IgnoreTopFunction("k8s.io/klog/v2.(*flushDaemon).run.func1"))
}

const recorded = "testdata/answers.json"

// TestOracle sends all requests, in their order, to both.
func TestOracle(t *testing.T) {
	requests := readRequests(t)
	want := map[string]Answer{}
	if *peer != "" {
		want = ask(t, startPeer(t, *peer), requests)
		if *record {
			write(t, recorded, want)
		}
	} else {
		read(t, recorded, &want)
	}
	got := ask(t, startKeelson(t), requests)
	before, now, used := readOpen(t, opened), map[string]bool{}, map[int]bool{}
	for _, r := range requests {
		w, ok := want[r.name]
		require.True(t, ok, "there is no answer of kube-apiserver to %q: record them with -record", r.name)
		var found []difference
		compare(r.name, "", value(t, w), value(t, got[r.name]), &found)
		for _, d := range found {
			if *show != "" && regexp.MustCompile(*show).MatchString(d.request) {
				t.Log(d)
			}
			if i := meant(d, w, got[r.name]); i >= 0 {
				used[i] = true
				continue
			}
			now[d.place()] = true
			if !before[d.place()] && !*keep {
				t.Error(d)
			}
		}
	}
	for i, m := range differences {
		if !used[i] {
			t.Errorf("the difference of %s at %s is there no longer: remove it from the list", m.request, m.at)
		}
	}
	if *keep {
		require.NoError(t, writeOpen(opened, slices.Sorted(maps.Keys(now))))
		return
	}
	for place := range before {
		if !now[place] {
			t.Errorf("%s: the difference is there no longer: run with -keep", place)
		}
	}
}

// opened are the differences that are not mended yet, a line each. There may be fewer, and no others.
const opened = "testdata/open.txt"

func writeOpen(file string, open []string) error {
	var text strings.Builder
	for _, place := range open {
		text.WriteString(place + "\n")
	}
	return os.WriteFile(file, []byte(text.String()), 0o644)
}

func readOpen(t *testing.T, file string) map[string]bool {
	data, err := os.ReadFile(file)
	require.NoError(t, err)
	out := map[string]bool{}
	for line := range strings.Lines(string(data)) {
		if line = strings.TrimSuffix(line, "\n"); line != "" { // as a list of none has
			out[line] = true
		}
	}
	return out
}

// ask gives the answers by the requests' names. Watches that follow one another are open at the same time.
func ask(t *testing.T, s server, requests []request) map[string]Answer {
	out := map[string]Answer{}
	for len(requests) > 0 {
		n := 0
		for n < len(requests) && strings.Contains(requests[n].path, "timeoutSeconds=1") {
			n++
		}
		if n > 1 {
			askAtOnce(t, s, requests[:n], out)
			requests = requests[n:]
			continue
		}
		r := requests[0]
		requests = requests[1:]
		if r.method == "COMPACT" {
			now, err := s.store.Range(t.Context(), store.RangeRequest{Key: []byte("/")})
			require.NoError(t, err)
			require.NoError(t, s.store.Compact(t.Context(), now.Revision))
			out[r.name] = Answer{}
			continue
		}
		r.path = fill(t, r.path, out)
		r.body = []byte(fill(t, string(r.body), out))
		out[r.name] = send(t, s.client, s.base, r)
	}
	return out
}

func askAtOnce(t *testing.T, s server, requests []request, out map[string]Answer) {
	answers := make([]Answer, len(requests))
	group, ctx := errgroup.WithContext(t.Context())
	for i, r := range requests {
		r.path = fill(t, r.path, out)
		group.Go(func() (err error) {
			answers[i], err = try(ctx, s.client, s.base, r)
			return err
		})
	}
	require.NoError(t, group.Wait())
	for i, r := range requests {
		out[r.name] = answers[i]
	}
}

var fields = regexp.MustCompile(`\$\{([^:}]+): ([^}]+)}`)

// fill puts in what earlier answers had.
func fill(t *testing.T, text string, answers map[string]Answer) string {
	return fields.ReplaceAllStringFunc(text, func(field string) string {
		m := fields.FindStringSubmatch(field)
		var body any
		require.NoError(t, json.Unmarshal(answers[m[1]].raw, &body), "%s: that answer is no JSON", field)
		return fmt.Sprint(At(body, SplitPath(m[2])))
	})
}

// value is an answer as JSON has it.
func value(t *testing.T, a Answer) any {
	data, err := json.Marshal(a)
	require.NoError(t, err)
	var v any
	require.NoError(t, json.Unmarshal(data, &v))
	return settle("", v)
}

func write[T any](t *testing.T, file string, answers map[string]T) {
	var out bytes.Buffer
	e := json.NewEncoder(&out)
	e.SetEscapeHTML(false)
	e.SetIndent("", " ")
	require.NoError(t, e.Encode(answers))
	require.NoError(t, os.WriteFile(file, out.Bytes(), 0o644))
	fmt.Println("recorded", len(answers), "answers in", file)
}

func read(t *testing.T, file string, answers any) {
	data, err := os.ReadFile(file)
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(data, answers))
}
