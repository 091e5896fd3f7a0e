package apiserver

import (
	"context"
	"errors"
	"fmt"
	"reflect"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/internal/mismatch"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/undecodable"
	"github.com/keelson-dev/keelson/internal/private"
)

// An application may use a different Go type for a kind than the server does: its own struct for a kind that a CRD defines, or a map where
// the serving application has a struct. Over the network both are JSON, so objects are converted through JSON for an in-process caller too.

// foreign reports whether the caller's Go type differs from the server's. A kind that only names a resource has no Go type.
func (c *call) foreign() bool {
	asked := c.req.Kind
	return asked != c.kind && asked.New != nil && asked.GoType() != c.kind.GoType()
}

// adopt converts the request's object to the server's Go type.
func (c *call) adopt(ctx context.Context) error {
	if !c.foreign() {
		return nil
	}
	c.undecodable = undecodable.PolicyOf(ctx)
	obj := c.req.Object
	if obj == nil || reflect.TypeOf(obj) != c.req.Kind.GoType() {
		return nil
	}
	if err := c.readOriginal(ctx); err != nil {
		return err
	}
	data, err := c.sentJSON()
	if err != nil {
		return badRequest("%v", err)
	}
	own, err := decodeAs(data, obj, c.req.Kind, c.kind)
	if wrong, ok := errors.AsType[*mismatch.Error](err); ok {
		return invalid(c.kind, obj.GetName(), wrong.Fields)
	}
	if err != nil {
		return badRequest("%v", err)
	}
	c.req.Object, c.req.Again = own, nil
	return nil
}

// readOriginal reads the original object of an update if the request lacks it, and the user may get it.
func (c *call) readOriginal(ctx context.Context) error {
	original := private.Of(&c.req).Original
	if original == nil || c.req.Verb != client.Update || original.Describes(c.req.Object) {
		return nil
	}
	get := &client.Request{Verb: client.Get, Kind: c.req.Kind, Namespace: c.req.Namespace, Name: c.req.Name}
	private.Of(get).Original = original
	if _, err := c.server.do(ctx, c.user, get); !apierrors.IsForbidden(err) {
		return err
	}
	return nil
}

// sentJSON encodes the request's object, with the fields that the caller's Go type has dropped from it if the caller keeps those.
func (c *call) sentJSON() ([]byte, error) {
	if original := private.Of(&c.req).Original; c.req.Verb == client.Update && original.Describes(c.req.Object) {
		return original.Merge(c.req.Kind, c.req.Object)
	}
	return c.req.Kind.EncodeJSON(kind.Shallow(c.req.Object))
}

// answer converts the objects of a response to the caller's Go type.
func (c *call) answer(resp *client.Response) error {
	if !c.foreign() {
		return nil
	}
	var err error
	if resp.Object, err = c.answerOne(resp.Object); err != nil {
		return err
	}
	resp.Forms, resp.ItemForms = nil, nil
	resp.Items, err = c.answerAll(resp.Items)
	return err
}

func (c *call) answerAll(objects []kind.Instance) ([]kind.Instance, error) {
	if objects == nil || !c.foreign() {
		return objects, nil
	}
	out := make([]kind.Instance, len(objects))
	for i, obj := range objects {
		var err error
		if out[i], err = c.answerOne(obj); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// answerOne converts one object. It leaves the response of a subresource, such as a Scale, unchanged.
func (c *call) answerOne(obj kind.Instance) (kind.Instance, error) {
	if obj == nil || !c.foreign() || reflect.TypeOf(obj) != c.kind.GoType() {
		return obj, nil
	}
	data, err := c.kind.EncodeJSON(obj)
	if err != nil {
		return nil, err
	}
	out, err := decodeAs(data, obj, c.kind, c.req.Kind)
	if err != nil && c.undecodable.Allows(c.req.Kind) {
		out, err = c.undecodable.Decode(c.req.Kind, data)
	}
	if err == nil && c.req.Verb == client.Get {
		private.Of(&c.req).Original.Record(data, out)
	}
	return out, err
}

func retype(obj kind.Instance, from, to *kind.Kind) (kind.Instance, error) {
	data, err := from.EncodeJSON(obj)
	if err != nil {
		return nil, err
	}
	return decodeAs(data, obj, from, to)
}

// decodeAs decodes the JSON of obj as another Go type.
func decodeAs(data []byte, obj kind.Instance, from, to *kind.Kind) (kind.Instance, error) {
	out, err := to.DecodeJSON(data, false)
	if err != nil {
		return nil, fmt.Errorf("%s %s/%s as a %v: %w", from, obj.GetNamespace(), obj.GetName(), to.GoType(), err)
	}
	return out, nil
}

// retyped is a watcher whose events carry the caller's Go type.
type retyped struct{ *watcher }

// Next implements client.Watcher.
func (w retyped) Next(ctx context.Context) (client.Event, error) {
	e, err := w.watcher.Next(ctx)
	if err != nil {
		return e, err
	}
	e.Forms = nil
	e.Object, err = w.call.answerOne(e.Object)
	return e, err
}
