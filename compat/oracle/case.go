package oracle

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"slices"
	"time"

	"github.com/keelson-dev/keelson/internal/files"
)

// Case is a Sequence on which Keelson once differed, with kube-apiserver's answer to the step that showed it.
type Case struct {
	Signature string   `json:"signature"`
	Open      bool     `json:"open,omitempty"` // Keelson still differs
	Family    string   `json:"family"`
	Steps     Sequence `json:"steps"`
	Step      int      `json:"step"`
	Want      Answer   `json:"want"`
}

// Check runs the case and returns the differences.
func (c Case) Check(ctx context.Context, server Server, id uint32) (unintended, intended []Finding, err error) {
	got, err := c.Steps.Run(ctx, server, id)
	if err != nil {
		return nil, nil, err
	}
	found, _ := Diff(c.Steps[:c.Step+1], c.Want, got[c.Step])
	for _, f := range found {
		f.Inconclusive = f.field == ".unchanged" && spansSeconds(got[c.Step].json, time.Now())
		if f.Reason == "" {
			unintended = append(unintended, f)
		} else {
			intended = append(intended, f)
		}
	}
	return unintended, intended, nil
}

var timestamp = regexp.MustCompile(`"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ"`)

// spansSeconds reports whether an object was written in more than one second. Whether a further write changes it then depends on
// when the seconds began, because managedFields are sorted by time. A write that changes nothing leaves no time, so end stands for it.
func spansSeconds(object []byte, end time.Time) bool {
	times := append(timestamp.FindAllString(string(object), -1), end.UTC().Format(`"2006-01-02T15:04:05Z"`))
	return len(slices.Compact(times)) > 1
}

// ReadCases reads a file with one Case per line.
func ReadCases(file string) ([]Case, error) {
	data, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	var out []Case
	for line := range bytes.Lines(data) {
		var c Case
		d := json.NewDecoder(bytes.NewReader(line))
		d.UseNumber() // keeps the numbers of requests as they were sent
		if err := d.Decode(&c); err != nil {
			return nil, fmt.Errorf("%s:%d: %w", file, len(out)+1, err)
		}
		c.Want.Body = mask("", c.Want.Body, func(_ string, v any) any {
			if n, ok := v.(json.Number); ok {
				return parse([]byte(n)) // as in the answers that Run returns
			}
			return v
		})
		out = append(out, c)
	}
	return out, nil
}

// WriteCases replaces a file that ReadCases reads.
func WriteCases(file string, cases []Case) error {
	var out bytes.Buffer
	e := json.NewEncoder(&out)
	e.SetEscapeHTML(false)
	for _, c := range cases {
		if err := e.Encode(c); err != nil {
			return err
		}
	}
	return files.ReplacePath(file, out.Bytes(), 0o644)
}
