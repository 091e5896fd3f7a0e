package apiserver

import (
	"context"
	"fmt"
	"net/http"
	"slices"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/util/managedfields"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/audit"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/internal/objectmeta"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/private"
	"github.com/keelson-dev/keelson/internal/telemetry/tracing"
)

// admissionRequest is what plugins see of the call.
func (c *call) admissionRequest(verb client.Verb, obj, old kind.Instance) *admission.Request {
	r := &admission.Request{
		Verb: verb, Kind: c.kind, Subresource: c.req.Subresource, Namespace: c.req.Namespace, Name: c.req.Name,
		Object: obj, Old: old, User: c.user, DryRun: c.req.DryRun, Patch: c.req.Verb == client.Patch,
		FieldManager: c.req.FieldManager, DefaultManager: c.req.DefaultManager, Kinds: c.server.Kinds(), Authorizer: c.server.authorizer,
	}
	if !c.req.DefaultValidation {
		r.FieldValidation = c.req.FieldValidation
	}
	c.trace.plugins(r)
	if verb == client.Create && c.req.Verb == client.Update {
		r.Memory = map[any]any{objectmeta.CreatedByPut{}: true}
	}
	if verb == client.Delete {
		r.Delete, r.Collection = &c.req.Delete, c.req.Verb == client.DeleteCollection
	}
	return r
}

// mutate lets plugins change what is written, and answers what it is then.
func (c *call) mutate(ctx context.Context, r *admission.Request) (_ kind.Instance, err error) {
	ctx, span := tracing.Child(ctx, c.server.tracer, "mutating admission")
	defer func() {
		r.AsSent = nil
		if err != nil { // Validation, which records the notes otherwise, is not reached.
			auditNotes(ctx, r)
		}
		tracing.End(span, err)
	}()
	if r.Object == nil {
		return nil, refusal(r, c.server.admission.Mutate(ctx, r))
	}
	managed := objectmeta.EntriesOf(r.Object)
	if err := c.server.admission.Mutate(ctx, r); err != nil {
		return nil, refusal(r, err)
	}
	r.Object = c.kind.WithoutLaterFields(r.Object)
	if !objectmeta.EntriesOf(r.Object).Same(managed) {
		if err := managedfields.ValidateManagedFields(r.Object.GetManagedFields()); err != nil {
			r.Object.SetManagedFields(managed.Decode())
			r.Warnings = append(r.Warnings, fmt.Sprintf(".metadata.managedFields was in an invalid state after admission; "+
				"this could be caused by an outdated mutating admission controller; please fix your requests: %v", err))
		}
	}
	return r.Object, nil
}

// asSent returns a copy of obj with the parts of sent that the request cannot write. It undoes confine, carryOver and keepDeletion.
func (c *call) asSent(obj, sent kind.Instance) kind.Instance {
	out := c.kind.Copy(obj)
	if _, partial := c.kind.Parts[c.req.Subresource]; partial || c.req.Subresource == subStatus {
		out = c.confine(out, sent)
		out.SetManagedFields(obj.GetManagedFields())
	} else if c.req.Subresource == "" && c.kind.Status {
		kind.CopyStatus(out, sent)
	}
	out.SetUID(sent.GetUID())
	out.SetResourceVersion(sent.GetResourceVersion())
	out.SetGeneration(sent.GetGeneration())
	out.SetCreationTimestamp(sent.GetCreationTimestamp())
	out.SetDeletionTimestamp(sent.GetDeletionTimestamp())
	out.SetDeletionGracePeriodSeconds(sent.GetDeletionGracePeriodSeconds())
	c.applyDefaults(out)
	return out
}

// keepNamespace rejects an object that admission has moved to another namespace, and restores a namespace that it has removed.
func (c *call) keepNamespace(obj kind.Instance) error {
	switch namespace := obj.GetNamespace(); {
	case namespace == c.req.Namespace:
	case namespace == "" || c.req.Namespace == "":
		obj.SetNamespace(c.req.Namespace)
	default:
		return badRequest("the namespace of the provided object does not match the namespace sent on the request")
	}
	return nil
}

// validate asks the plugins whether they accept what is written. An update or an apply that creates the object is first authorized for that.
func (c *call) validate(ctx context.Context, r *admission.Request) error {
	if r.Verb == client.Create && c.req.Verb != client.Create {
		if err := c.authorize(ctx, client.Create); err != nil {
			return refusal(r, err)
		}
	}
	traced, span := tracing.Child(ctx, c.server.tracer, "validating admission")
	err := c.server.admission.Validate(traced, r)
	tracing.End(span, err)
	auditNotes(ctx, r)
	if err != nil {
		return refusal(r, err)
	}
	c.asked = r
	return c.writeWith(ctx, r.With)
}

func auditNotes(ctx context.Context, r *admission.Request) {
	for key, value := range r.Notes {
		audit.Annotate(ctx, key, value)
	}
}

// refusal is err with the warnings that the user would have got with the answer.
func refusal(r *admission.Request, err error) error {
	if err == nil || len(r.Warnings) == 0 {
		return err
	}
	return &client.WarnedError{Err: err, Warnings: r.Warnings}
}

// admitSent asks the plugins about what a subresource such as binding or eviction is sent, and answers what they made of it. The write
// that follows from it is not theirs any more.
func (c *call) admitSent(ctx context.Context, obj kind.Instance) (kind.Instance, error) {
	sent := c.kind.Sent(c.req.Subresource)
	r := c.admissionRequest(client.Create, sent.WithoutLaterFields(sent.Copy(obj)), nil)
	r.Warnings = objectmeta.DropDuplicateOwners(r.Object, beforeAdmission)
	name := obj.GetName()
	obj, err := c.mutate(ctx, r)
	if err != nil {
		return nil, err
	}
	if c.req.Subresource != "" && obj.GetName() != name && obj.GetName() != c.req.Name {
		return nil, refusal(r, badRequest("name in URL does not match name in %s object", c.kind.Sent(c.req.Subresource).Name))
	}
	if err := c.validate(ctx, r); err != nil {
		return nil, err
	}
	c.admitted, c.said = true, r.Warnings
	return obj, nil
}

// replaced says that a plugin has put something of another kind in the place of what was sent.
func replaced(by kind.Instance) error {
	return apierrors.NewInternalError(fmt.Errorf("an admission plugin has put a %T in the place of the request's object", by))
}

// admitCall asks the plugins about a request to a kind.Handler of an object, and returns their warnings.
func (c *call) admitCall(ctx context.Context, called kind.Instance) ([]string, error) {
	if slices.Contains(private.Of(&c.server.cfg).Unadmitted, c.req.Subresource) {
		return nil, nil
	}
	method, query := http.MethodGet, make(map[string]any, len(c.req.Call.Query))
	if c.req.Verb == client.Create {
		method = http.MethodPost
	}
	for name, values := range c.req.Call.Query {
		list := make([]any, len(values))
		for i, value := range values {
			list[i] = value
		}
		query[name] = list
	}
	options := map[string]any{"apiVersion": "v1", "kind": "CallOptions", "method": method, "query": query}

	r := c.admissionRequest(admission.Connect, &unstructured.Unstructured{Object: options}, called)
	err := c.server.admission.Call(ctx, r)
	auditNotes(ctx, r)
	return r.Warnings, refusal(r, err)
}

// connect asks the plugins about a stream that is about to be opened. The request's object are the stream's options.
func (s *Server) connect(ctx context.Context, user authn.User, req *client.Request) ([]string, error) {
	k, ok := s.Kinds().Find(req.Kind)
	if !ok {
		return nil, notFound(req.Kind, req.Name)
	}
	c := &call{server: s, kind: k, user: user, req: *req}
	r := c.admissionRequest(admission.Connect, req.Object, nil)
	if _, err := c.mutate(ctx, r); err != nil {
		return nil, err
	}
	return r.Warnings, c.validate(ctx, r)
}
