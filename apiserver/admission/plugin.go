package admission

import (
	"context"
	"errors"
	"fmt"
	"slices"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// Connect is the verb of requests that open a stream to a running container, such as exec, or call a kind.Handler. They write
// nothing, and may be refused.
const Connect client.Verb = "connect"

// Request is one write on its way to the store, or a stream that is about to be opened.
type Request struct {
	Verb        client.Verb // create, update, delete or Connect; a patch is an update
	Kind        *kind.Kind  // the resource: the server's own description
	Subresource string      // such as status, scale, binding; empty for the object itself
	Namespace   string
	Name        string // empty in Mutate on a create whose name is still to be generated

	// Object is what is written: of Kind, or of the kind that the subresource has (kind.Kind.Sent), such as Scale and Binding. It is nil on
	// delete, and the options as a map (unstructured.Unstructured) on Connect. Mutate may change it, or put another of the same kind in
	// its place.
	Object kind.Instance
	Old    kind.Instance // nil on create and Connect, except in Plugin.Call; shared, read-only
	User   authn.User
	DryRun bool
	Patch  bool // the client sent a patch or an apply
	// Collection says that a delete is part of a deletecollection. As in kube-apiserver, webhooks and policies are then told no name.
	Collection bool
	// Earlier implements AwaitEarlier. The server sets it for a delete that is part of a deletecollection.
	Earlier func()
	// AsSent returns a copy of Object with the fields that the server has already dropped or replaced, such as status and resourceVersion, as the
	// client sent them. Mutating webhooks and policies see that copy. AsSent is nil if Object is what they should see.
	AsSent func() kind.Instance

	FieldManager    string                // who writes, for managed fields
	DefaultManager  bool                  // the client did not name FieldManager
	FieldValidation string                // as the client asked
	Delete          *metav1.DeleteOptions // nil unless Verb is delete

	Kinds      *kind.Set        // what the server serves at present
	Authorizer authz.Authorizer // who may do what here; nil means that everything is allowed

	// With are changes of other objects, written in the same transaction. Only a Validate function may add to it, and nobody validates them.
	With []Beside

	// Warnings are sentences for the user, returned with the answer, or with the refusal.
	Warnings []string
	// Notes are for the audit log, by keys such as example.com/reason.
	Notes map[string]string

	// Second says that the Mutate functions run for the second and last time, because one of them has called Again.
	Second bool
	// Memory is what plugins keep from the first time to the second, each by a key of a type of its own.
	Memory map[any]any

	// Trace is told what each plugin has done, after its Mutate function (mutate) or its Validate function. Nil means nobody.
	Trace func(plugin string, mutate bool, err error)

	again     bool
	postponed bool  // by the plugin that is running
	postpone  *bool // points to postponed during the rounds of a Chain, so that Postpone also works on a copy of the Request
	written   []func(revision int64)
}

// Again makes the Mutate functions of the whole chain run once more after the last one, because Object was changed in a way that those
// before may want to see. The second time it does nothing.
func (r *Request) Again() { r.again = true }

// Postpone is for a Mutate function that must have the last word, or whose changes the others must not see, such as an allocator.
// If Postpone returns true, the function leaves that work undone. The chain calls it again when all rounds are over, and Postpone then
// returns false, as it does outside of a chain. Second is false in that call.
func (r *Request) Postpone() bool {
	if r.postpone != nil {
		*r.postpone = true
	}
	return r.postpone != nil
}

// AwaitEarlier is for a plugin whose decision about a delete depends on other objects. In a deletecollection, it waits until the
// earlier objects are deleted, and keeps the later ones until this one is. For other requests it does nothing.
// Call it from the goroutine that runs the plugin.
func (r *Request) AwaitEarlier() {
	if r.Earlier != nil {
		r.Earlier()
	}
}

// OnWritten has f called when what is asked for has been written, with the store's revision. It is not for a dry run, where nothing differs, or where the
// write is refused after all, such as a create of what exists. f is called before the client has its answer, so it should be quick.
func (r *Request) OnWritten(f func(revision int64)) { r.written = append(r.written, f) }

// Written calls the functions of OnWritten, for the server.
func (r *Request) Written(revision int64) {
	for _, f := range r.written {
		f(revision)
	}
}

// Note keeps something for the audit log. The first note of a key stands.
func (r *Request) Note(key, value string) {
	if _, ok := r.Notes[key]; ok {
		return
	}
	if r.Notes == nil {
		r.Notes = make(map[string]string, 1)
	}
	r.Notes[key] = value
}

// Beside is a change of another object than the request's.
type Beside struct {
	Kind   *kind.Kind
	Object kind.Instance // as it was found: when another writer was faster, the whole request starts over

	// Change answers a changed copy of the object, or why the request is refused. It is called with Object and, when several requests of one
	// transaction change the object, with what those before this one have made of it.
	Change func(now kind.Instance) (kind.Instance, error)
}

// Plugin is one link of the chain.
type Plugin struct {
	Name     string
	Mutate   func(ctx context.Context, r *Request) error // may change r.Object; nil means nothing to change
	Validate func(ctx context.Context, r *Request) error // may refuse; nil means everything is accepted

	// Call may deny a request to a kind.Handler, such as the exec, the dial or the log of a unit. Mutate and Validate do not see those. The
	// verb is Connect, Old is the object that is called, and Object has the fields method, which is GET or POST, and query, which maps
	// parameters to lists of strings. Gateways dial without a quorum too, so read only with client.Cached. Nil accepts all.
	Call func(ctx context.Context, r *Request) error
}

// Chain is an ordered list of plugins.
type Chain []Plugin

// Mutate runs the Mutate functions in order, up to the first error, and all of them once more if one asks for that. Those that
// have called [Request.Postpone] run last, in order.
func (c Chain) Mutate(ctx context.Context, r *Request) error {
	outer := r.postpone // A chain may be the Mutate function of a plugin.
	defer func() { r.postpone, r.postponed = outer, false }()
	r.postpone = &r.postponed
	var buffer [4]int
	postponed, err := c.mutate(ctx, r, buffer[:0])
	if err == nil && r.again {
		r.Second = true
		postponed, err = c.mutate(ctx, r, postponed)
	}
	if err != nil {
		return err
	}
	// A plugin that sits out the second round still has to do the work that it postponed in the first.
	second := r.Second
	defer func() { r.Second = second }()
	r.postpone, r.Second = nil, false
	slices.Sort(postponed)
	for _, i := range slices.Compact(postponed) {
		if err := c[i].mutate(ctx, r); err != nil {
			return err
		}
	}
	return nil
}

// mutate runs one round, and appends the indexes of the plugins that postpone their work.
func (c Chain) mutate(ctx context.Context, r *Request, postponed []int) ([]int, error) {
	for i := range c {
		if c[i].Mutate == nil {
			continue
		}
		if err := c[i].mutate(ctx, r); err != nil {
			return nil, err
		}
		if r.postponed {
			postponed = append(postponed, i)
		}
	}
	return postponed, nil
}

func (p *Plugin) mutate(ctx context.Context, r *Request) error {
	r.postponed = false
	err := p.Mutate(ctx, r)
	if r.Trace != nil && (err != nil || !r.postponed) {
		r.Trace(p.Name, true, err)
	}
	if err != nil {
		return p.refuse(r, err)
	}
	return nil
}

// Validate runs the Validate functions in order, up to the first error.
func (c Chain) Validate(ctx context.Context, r *Request) error {
	for i := range c {
		if c[i].Validate == nil {
			continue
		}
		err := c[i].Validate(ctx, r)
		if r.Trace != nil {
			r.Trace(c[i].Name, false, err)
		}
		if err != nil {
			return c[i].refuse(r, err)
		}
	}
	return nil
}

// Call runs the Call functions in order, up to the first error.
func (c Chain) Call(ctx context.Context, r *Request) error {
	for i := range c {
		if c[i].Call == nil {
			continue
		}
		if err := c[i].Call(ctx, r); err != nil {
			return c[i].refuse(r, err)
		}
	}
	return nil
}

func (p *Plugin) refuse(r *Request, err error) error {
	var status apierrors.APIStatus
	if errors.As(err, &status) || errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	return Forbidden(r, fmt.Sprintf("admission plugin %s: %v", p.Name, err))
}

// Forbidden is the 403 status that refuses r.
func Forbidden(r *Request, why string) error {
	return apierrors.NewForbidden(r.Kind.GroupResource(), r.name(), errors.New(why))
}

// name is what messages call the object, which may have no name yet.
func (r *Request) name() string {
	switch {
	case r.Collection:
	case r.Name != "":
		return r.Name
	case r.Object == nil:
	case r.Object.GetName() != "":
		return r.Object.GetName()
	case r.Object.GetGenerateName() != "":
		return r.Object.GetGenerateName()
	}
	return "Unknown"
}
