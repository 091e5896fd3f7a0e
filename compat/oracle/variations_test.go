package oracle

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
)

// A variation is a request of testdata/variations.txt with something changed in its body. That file is written as requests.txt is;
// after the body may follow a line "---" and then a variation a line, which is changes with " & " between them:
//
//	spec.type=NodePort                 sets a field, to YAML
//	spec.ports[0].name-                takes a field away
//	metadata.annotations."a.b/c"=x     quotes are for names with dots
//	* spec                             is all that everyField makes of this part
//
// Requests without variations are sent too, in their order, for what they leave behind; so variations are best sent with dryRun=All.
// What is recorded and compared is short: what is wrong with the object, or where the answer differs from the unchanged request's.
type variation struct {
	name string
	of   request
}

const (
	varied         = "testdata/variations.txt"
	recordedVaried = "testdata/variations.json"
	openedVaried   = "testdata/variations-open.txt" // those that are answered differently, and should not be
)

// noAnswer stands for requests that kube-apiserver panics over.
const noAnswer = "no answer"

// TestVariations compares what is said about thousands of objects that differ in one place each.
func TestVariations(t *testing.T) {
	want := map[string]string{}
	if *peer != "" {
		want = askVariations(t, startPeer(t, *peer))
		if *record {
			write(t, recordedVaried, want)
		}
	} else {
		read(t, recordedVaried, &want)
	}
	got := askVariations(t, startKeelson(t))
	before := map[string]bool{}
	if !*keep {
		before = readOpen(t, openedVaried)
	}
	var open []string
	used := map[int]bool{}
	for _, name := range slices.Sorted(maps.Keys(got)) {
		w, ok := want[name]
		require.True(t, ok, "there is no answer of kube-apiserver to %q: record them with -record", name)
		if w == got[name] || w == noAnswer {
			if before[name] && !*keep {
				t.Errorf("%s: the difference is there no longer: run with -keep", name)
			}
			continue
		}
		if i := meantVariation(name, w, got[name]); i >= 0 {
			used[i] = true
			continue
		}
		open = append(open, name)
		if d := fmt.Sprintf("%s\n\tkube-apiserver: %s\n\tKeelson:        %s", name, w, got[name]); !before[name] && !*keep {
			t.Error(d)
		} else if *show != "" && regexp.MustCompile(*show).MatchString(name) {
			t.Log(d)
		}
	}
	for i, m := range meantVariations {
		if !used[i] {
			t.Errorf("the difference of %s is there no longer: remove it from the list", m.name)
		}
	}
	if *keep {
		require.NoError(t, writeOpen(openedVaried, open))
	}
}

// askVariations gives the short answers by the variations' names.
func askVariations(t *testing.T, s server) map[string]string {
	out := map[string]string{}
	for _, r := range readFile(t, varied) {
		body, changes, ok := bytes.Cut(r.body, []byte("\n---\n"))
		if r.body = nil; len(body) > 0 {
			r.body = toJSON(t, r.name, body)
			if r.header.Get("Content-Type") == "" {
				r.header.Set("Content-Type", "application/json")
			}
		}
		plain := send(t, s.client, s.base, r)
		out[r.name] = short(t, Answer{}, plain)
		if !ok {
			continue
		}
		var group sync.WaitGroup
		var lock sync.Mutex
		queue := make(chan variation)
		for range 8 {
			group.Go(func() {
				for v := range queue {
					text := noAnswer
					if a, err := try(t.Context(), s.client, s.base, v.of); err == nil {
						text = short(t, plain, a)
					}
					lock.Lock()
					out[v.name] = text
					lock.Unlock()
				}
			})
		}
		for _, v := range variations(t, r, string(changes)) {
			queue <- v
		}
		close(queue)
		group.Wait()
	}
	return out
}

func variations(t *testing.T, r request, changes string) []variation {
	var out []variation
	add := func(line string) {
		var body any
		require.NoError(t, json.Unmarshal(r.body, &body))
		edits, err := parseEdits(line)
		require.NoError(t, err, "%s: %s", r.name, line)
		data, err := json.Marshal(Apply(body, edits...))
		require.NoError(t, err)
		v := r
		v.body = data
		out = append(out, variation{r.name + ": " + line, v})
	}
	for line := range strings.Lines(changes) {
		line = strings.TrimSuffix(line, "\n")
		part, every := strings.CutPrefix(line, "* ")
		switch {
		case line == "":
		case every:
			var body any
			require.NoError(t, json.Unmarshal(r.body, &body))
			path := SplitPath(part)
			for _, made := range everyField(part, At(body, path)) {
				add(made)
			}
		default:
			add(line)
		}
	}
	return out
}

// everyField makes variations of all that is below path: nothing, what is empty, what is out of range, what is no name, what is there twice.
func everyField(path string, v any) []string {
	out := []string{path + "-"}
	switch v := v.(type) {
	case map[string]any:
		for _, key := range slices.Sorted(maps.Keys(v)) {
			name := key
			if strings.ContainsAny(key, ".[") {
				name = strconv.Quote(key)
			}
			out = append(out, everyField(path+"."+name, v[key])...)
		}
	case []any:
		if len(v) == 0 {
			break
		}
		if twice, err := json.Marshal(append([]any{v[0]}, v...)); err == nil {
			out = append(out, path+"="+string(twice))
		}
		for i := range v {
			out = append(out, everyField(fmt.Sprintf("%s[%d]", path, i), v[i])...)
		}
	case string:
		out = append(out, path+`=""`, path+"=A_ b", path+"=../x")
	case float64:
		out = append(out, path+"=-1", path+"=0", path+"=100000")
	case bool:
		out = append(out, path+"="+strconv.FormatBool(!v))
	}
	return out
}

// short says what an answer has that plain has not: a line for each warning and each cause of a refusal, or for each place in the object.
func short(t *testing.T, plain, a Answer) string {
	out := slices.Clone(a.Warnings)
	body, _ := a.Body.(map[string]any)
	if a.Status >= http.StatusBadRequest {
		out = append(out, fmt.Sprint(a.Status, " ", body["reason"]))
		details, _ := body["details"].(map[string]any)
		causes, _ := details["causes"].([]any)
		for _, c := range causes {
			m, _ := c.(map[string]any)
			out = append(out, fmt.Sprint(m["field"], ": ", m["message"]))
		}
		if len(causes) == 0 {
			out = append(out, fmt.Sprint(body["message"]))
		}
		return strings.Join(out, "\n")
	}
	if plain.Status == 0 {
		return fmt.Sprint(a.Status)
	}
	var found []difference
	compare("", "", value(t, plain), value(t, a), &found)
	for _, d := range found {
		if !strings.Contains(d.at, ".managedFields") && d.at != ".warnings" && d.at != ".body.spec.healthCheckNodePort" {
			out = append(out, d.at+": "+text(d.got))
		}
	}
	slices.Sort(out)
	return strings.Join(out, "\n")
}
