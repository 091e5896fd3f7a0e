package oracle

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer/protobuf"
)

// request is an entry of testdata/requests.txt: a line "### name", a line with the method and path, headers, an empty line, and the body.
// The body is YAML, and is sent as JSON unless Content-Type is given. Some headers are not sent: Until repeats the request until the answer
// has that status, and "Encode: protobuf" sends the body in that form. In the path and the body, ${name: a.b} stands for the field a.b of
// the answer to the request called name. The method COMPACT makes the server's store discard all old versions.
type request struct {
	name, method, path string
	header             http.Header
	until              string
	body               []byte
}

// Answer is a response, without the values that vary between runs.
type Answer struct {
	Status   int               `json:"status"`
	Type     string            `json:"type"`
	Headers  map[string]string `json:"headers,omitempty"` // those listed in told
	Warnings []string          `json:"warnings,omitempty"`
	Body     any               `json:"body,omitempty"`

	// Unchanged reports that the object has the resourceVersion of the previous answer in its Sequence.
	Unchanged bool `json:"unchanged,omitempty"`

	raw  []byte
	json []byte // raw, converted from protobuf if necessary
}

// told are the headers that clients may act upon.
var told = []string{"Allow", "Cache-Control", "Content-Encoding", "Etag", "Location", "Retry-After", "Www-Authenticate"}

// patience is how long to wait for an answer.
const patience = 20 * time.Second

// parseRequests parses a file in the format that request describes.
func parseRequests(text string) ([]request, error) {
	var out []request
	seen := map[string]bool{}
	for _, part := range strings.Split(text, "\n### ")[1:] {
		head, body, _ := strings.Cut(part, "\n\n")
		lines := strings.Split(strings.TrimSuffix(head, "\n"), "\n")
		r := request{name: lines[0], header: http.Header{}, body: []byte(strings.TrimSpace(body))}
		if seen[r.name] {
			return nil, fmt.Errorf("two requests are named %q", r.name)
		}
		seen[r.name] = true
		if len(lines) < 2 || !strings.Contains(lines[1], " ") {
			return nil, fmt.Errorf("%s: want a method and a path on the next line", r.name)
		}
		r.method, r.path, _ = strings.Cut(lines[1], " ")
		for _, line := range lines[2:] {
			key, value, ok := strings.Cut(line, ": ")
			if !ok {
				return nil, fmt.Errorf("%s: %q is not a header", r.name, line)
			}
			r.header.Add(key, value)
		}
		r.until = r.header.Get("Until")
		r.header.Del("Until")
		out = append(out, r)
	}
	return out, nil
}

// toProtobuf converts the JSON of a built-in object to protobuf.
func toProtobuf(body []byte) ([]byte, error) {
	obj, _, err := codecs.UniversalDeserializer().Decode(body, nil, nil)
	if err != nil {
		return nil, err
	}
	var out bytes.Buffer
	err = protobuf.NewSerializer(known, known).Encode(obj, &out)
	return out.Bytes(), err
}

// try sends a request once and normalizes the answer.
func try(ctx context.Context, c *http.Client, base string, r request) (Answer, error) {
	a, err := exchange(ctx, c, base, r)
	a.Body = settle("", parse(a.json))
	return a, err
}

// exchange sends a request once. It leaves the answer's Body unset.
func exchange(ctx context.Context, c *http.Client, base string, r request) (Answer, error) {
	req, err := http.NewRequestWithContext(ctx, r.method, base+r.path, bytes.NewReader(r.body))
	if err != nil {
		return Answer{}, err
	}
	req.Header = r.header.Clone()
	req.Header.Set("User-Agent", "oracle/1")
	resp, err := c.Do(req)
	if err != nil {
		return Answer{}, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	a := Answer{Status: resp.StatusCode, Type: resp.Header.Get("Content-Type"), Headers: map[string]string{}, Warnings: resp.Header.Values("Warning"), raw: body}
	for _, name := range told {
		if v := resp.Header.Values(name); len(v) > 0 {
			a.Headers[name] = strings.Join(v, ", ")
		}
	}
	if err == nil && strings.HasPrefix(a.Type, runtime.ContentTypeProtobuf) {
		if body, err = fromProtobuf(a.Type, body); err != nil {
			body, err = []byte(err.Error()), nil
		}
	}
	a.json = body
	return a, err
}
