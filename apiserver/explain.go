package apiserver

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// trace writes down the way of one call. A nil trace writes nothing, and costs nothing.
type trace struct {
	steps []client.Step
	kind  *kind.Kind
	last  kind.Instance // the object as the last step left it
}

// explain carries a request out as a dry run and tells its way.
func (s *Server) explain(ctx context.Context, user authn.User, req client.Request) (*client.Explanation, error) {
	req.DryRun = true
	if c, err := s.enter(ctx, user, &req, req.Verb); err == nil { // otherwise the explanation is only that error
		if err := c.authorize(ctx, "explain"); err != nil { // the steps show policies that the user may not read
			return nil, err
		}
	}
	t := &trace{}
	resp, err := s.doWith(ctx, user, &req, along{trace: t})
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	out := &client.Explanation{Steps: t.steps, Err: err}
	if err == nil {
		out.Object = resp.Object
	}
	return out, nil
}

// allowed tells who lets the call in. It was let in before: the authorizer is asked again for its reason.
func (t *trace) allowed(ctx context.Context, c *call) {
	if c.server.authorizer == nil {
		return
	}
	if d, err := c.server.authorizer.Authorize(ctx, c.attributes(c.req.Verb)); err == nil {
		t.tell(client.Step{Stage: stageAuthorize, Text: cmp.Or(d.Reason, "allowed")}, nil)
	}
}

// begin is called for each attempt with the object that the client wants, which is old's state when the client changes nothing.
func (t *trace) begin(k *kind.Kind, obj kind.Instance) {
	if t == nil {
		return
	}
	t.steps = slices.DeleteFunc(t.steps, func(s client.Step) bool { return s.Stage != stageAuthorize })
	t.kind, t.last = k, k.Copy(obj)
}

const (
	stageAuthorize = "authorize"
	stageRequest   = "request" // what an update changes
	stageDefault   = "default"
	stageMutate    = "mutate"
	stagePrepare   = "prepare"
	stageValidate  = "validate"
)

// tell writes down a step, if there is anything to tell of it.
func (t *trace) tell(step client.Step, obj kind.Instance) {
	if t == nil {
		return
	}
	if obj != nil && t.kind != nil {
		if changes, err := client.Diff(t.last, obj); err == nil {
			step.Changes = changes
		}
		t.last = t.kind.Copy(obj)
	}
	if step.Text != "" || step.Err != nil || len(step.Changes) > 0 {
		t.steps = append(t.steps, step)
	}
}

// plugins tells what each admission plugin does with r.
func (t *trace) plugins(r *admission.Request) {
	if t == nil {
		return
	}
	noted, warned := map[string]bool{}, 0
	r.Trace = func(plugin string, mutate bool, err error) {
		step := client.Step{Stage: stageValidate, By: plugin, Err: err}
		obj := kind.Instance(nil)
		if mutate {
			step.Stage, obj = stageMutate, r.Object
		}
		var said []string
		for _, key := range slices.Sorted(maps.Keys(r.Notes)) {
			if !noted[key] {
				noted[key] = true
				said = append(said, key+": "+r.Notes[key])
			}
		}
		said = append(said, r.Warnings[min(warned, len(r.Warnings)):]...)
		warned = len(r.Warnings)
		step.Text = strings.Join(said, "; ")
		t.tell(step, obj)
	}
}
