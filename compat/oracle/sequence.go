package oracle

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/runtime"
	kjson "k8s.io/apimachinery/pkg/util/json"
)

// Sequence is a few requests that depend on nothing but each other. Their paths, headers and bodies may contain:
//
//	${id}          a DNS label that is unique to this run of the sequence
//	${ip}          an IPv6 address that is unique in the same way
//	${uid}         the UID in the latest answer that has one
//	${rv}          the resourceVersion in the latest answer that has one
//	${firstRV}     the resourceVersion in the first answer that has one
//	${continue}    the continue token of the latest list
//
// Failures and dry runs do not count as answers here. Sequences run concurrently, so every name must contain ${id}.
// A generateName must end in "-gen-" and a timestamp must start with FixedYear.
type Sequence []Step

// Step is one request of a Sequence.
type Step struct {
	Method string `json:"method"`
	Path   string `json:"path"`             // with the query
	Type   string `json:"type,omitempty"`   // Content-Type; empty means JSON, which is also sent if the body has no protobuf form
	Accept string `json:"accept,omitempty"` // empty means JSON
	Body   any    `json:"body,omitempty"`   // a string is sent as it is
	// Header has further request headers, such as Impersonate-User.
	Header http.Header `json:"header,omitempty"`
	// From names a kind. The server's own latest answer of that kind, if there is one, replaces Body.
	From  string `json:"from,omitempty"`
	Edits []Edit `json:"edits,omitempty"` // applied to the body

	// Until repeats the request until its status code, or a part of its body, is this text. It gives up after 20 seconds.
	Until string `json:"until,omitempty"`
	// Required skips the following steps if this one fails, except for those with Cleanup.
	Required bool `json:"required,omitempty"`
	// Unchecked leaves the answer out of the comparison.
	Unchecked bool `json:"unchecked,omitempty"`
	// Cleanup implies Unchecked and Fixed. The step is never skipped and never dropped.
	Cleanup bool `json:"cleanup,omitempty"`
	// Fixed forbids shrinking the path and Body, because they keep the step from affecting other sequences.
	Fixed bool `json:"fixed,omitempty"`
}

// noResponse is the status of an Answer when the server dropped the request, as kube-apiserver does when it panics.
const noResponse = -1

// Run sends the steps and returns one normalized answer for each; that of a skipped step is zero.
// No two runs on the same server may have the same id.
func (s Sequence) Run(ctx context.Context, server Server, id uint32) ([]Answer, error) {
	r := run{
		server: server, objects: map[string]any{},
		id: fmt.Sprintf("q%08x", id), ip: fmt.Sprintf("2001:db8:1:1:1:%x:%x:%x", 0x1000|id>>24, 0x1000|id>>12&0xfff, 0x1000|id&0xfff),
	}
	out := make([]Answer, len(s))
	failed := false
	for i, step := range s {
		if failed && !step.Cleanup {
			continue
		}
		var err error
		if out[i], err = r.send(ctx, step); err != nil {
			return nil, err
		}
		failed = failed || (step.Required && !out[i].Succeeded())
	}
	return out, nil
}

// Succeeded reports whether the status is 2xx.
func (a Answer) Succeeded() bool { return a.Status/100 == 2 }

// run is the state of one Sequence on one server.
type run struct {
	server                          Server
	id, ip                          string
	uid, rv, firstRV, continueToken string
	objects                         map[string]any // the latest answers, by kind
}

func (r *run) request(step Step) (request, error) {
	fill := func(text string) string {
		for _, p := range [][2]string{
			{"${id}", r.id}, {"${ip}", r.ip}, {"${uid}", r.uid}, {"${rv}", r.rv}, {"${firstRV}", r.firstRV}, {"${continue}", url.QueryEscape(r.continueToken)},
		} {
			text = strings.ReplaceAll(text, p[0], p[1])
		}
		return text
	}
	out := request{method: step.Method, path: fill(step.Path), header: http.Header{}}
	for name, values := range step.Header {
		for _, v := range values {
			out.header.Add(name, fill(v))
		}
	}
	if step.Accept != "" {
		out.header.Set("Accept", step.Accept)
	}
	body := step.Body
	if latest, ok := r.objects[step.From]; ok {
		body = latest
	}
	if body = Apply(body, step.Edits...); body == nil {
		return out, nil
	}
	text, ok := body.(string)
	if !ok {
		data, err := json.Marshal(body)
		if err != nil {
			return out, err
		}
		text = string(data)
	}
	out.body = []byte(fill(text))
	out.header.Set("Content-Type", runtime.ContentTypeJSON)
	if step.Type == runtime.ContentTypeProtobuf {
		data, err := toProtobuf(out.body)
		if err != nil {
			return out, nil //nolint:nilerr // sent as JSON
		}
		out.body = data
	}
	if step.Type != "" {
		out.header.Set("Content-Type", step.Type)
	}
	return out, nil
}

func (r *run) send(ctx context.Context, step Step) (Answer, error) {
	req, err := r.request(step)
	if err != nil {
		return Answer{}, err
	}
	var a Answer
	for end, pause := time.Now().Add(patience), 5*time.Millisecond; ; pause = min(2*pause, time.Second) {
		limited, cancel := context.WithTimeout(ctx, 3*patience)
		a, err = exchange(limited, r.server.Client, r.server.Base, req)
		cancel()
		if err != nil {
			return Answer{Status: noResponse}, ctx.Err()
		}
		reached := step.Until == "" || step.Until == fmt.Sprint(a.Status) ||
			(len(step.Until) > 3 && bytes.Contains(a.json, []byte(step.Until)))
		if reached || time.Now().After(end) {
			break
		}
		time.Sleep(pause)
	}
	if a.Succeeded() && !strings.Contains(step.Path, "dryRun=") {
		a.Unchanged = r.remember(a.json)
	}
	if step.Unchecked || step.Cleanup {
		return Answer{Status: a.Status}, nil
	}
	anonymous := func(text string) string {
		return strings.ReplaceAll(strings.ReplaceAll(text, r.id, "${id}"), r.ip, "${ip}")
	}
	for i, w := range a.Warnings {
		a.Warnings[i] = maskChosen(anonymous(w)).(string)
	}
	a.Body = maskChosen(parse([]byte(anonymous(string(a.json)))))
	if strings.Contains(step.Path, "watch=true") && a.Succeeded() {
		events, ok := a.Body.([]any)
		if !ok && a.Body != nil {
			events = []any{a.Body}
		}
		a.Body = map[string]any{"events": append([]any{}, events...)}
	}
	a.raw, a.json = nil, nil
	return a, nil
}

// remember records an answer for later steps and reports whether it has the previous resourceVersion.
func (r *run) remember(data []byte) (unchanged bool) {
	var object map[string]any
	if kjson.Unmarshal(data, &object) != nil {
		return false // a log or a watch
	}
	kind, _ := object["kind"].(string)
	metadata, _ := object["metadata"].(map[string]any)
	if _, list := object["items"]; list || kind == "Table" {
		r.continueToken, _ = metadata["continue"].(string)
		return false
	}
	rv, _ := metadata["resourceVersion"].(string)
	if rv == "" || kind == "" {
		return false
	}
	r.objects[kind] = object
	r.uid, _ = metadata["uid"].(string)
	unchanged, r.rv = rv == r.rv, rv
	if r.firstRV == "" {
		r.firstRV = rv
	}
	return unchanged
}
