package wire

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/validation"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/internal/fieldmanager"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// writeOptions reads the parameters that all writes share. name is that of upstream's type for them.
func (c *call) writeOptions(name string) error {
	o := metav1.PatchOptions{DryRun: c.q["dryRun"], FieldManager: c.q.Get("fieldManager"), FieldValidation: c.q.Get("fieldValidation")}
	errs := validation.ValidateUpdateOptions(&metav1.UpdateOptions{DryRun: o.DryRun, FieldManager: o.FieldManager, FieldValidation: o.FieldValidation})
	if name == "PatchOptions" {
		if force := c.q.Get("force"); force != "" {
			o.Force = new(force != "false" && force != "0") // as upstream reads it
			c.req.Force = *o.Force
		}
		errs = validation.ValidatePatchOptions(&o, c.req.PatchType)
	}
	if len(errs) > 0 {
		return apierrors.NewInvalid(schema.GroupKind{Group: metav1.GroupName, Kind: name}, "", errs)
	}
	c.req.DryRun = len(o.DryRun) > 0
	c.req.DefaultManager, c.req.DefaultValidation = o.FieldManager == "", o.FieldValidation == ""
	if c.req.FieldValidation = o.FieldValidation; c.req.FieldValidation == "" {
		c.req.FieldValidation = validateWarn
	}
	if c.req.FieldManager = o.FieldManager; c.req.FieldManager == "" {
		c.req.FieldManager = fieldmanager.Name(c.r.UserAgent())
	}
	return nil
}

// authorized sets the verb and asks whether the user may do this, so that a body is read and decoded only for those
// who may. The client that carries the request asks again, for what it then does.
func (c *call) authorized(verb client.Verb) error {
	c.req.Verb = verb
	if c.w.part != nil {
		return nil // the body is here already, and the transaction's error says which request it was
	}
	err := c.h.allowed(c.r.Context(), c.path.wanted(c.r.Method, c.q, c.user))
	c.allowed = err == nil
	return err
}

// attributes are what an authorizer is asked about the request.
func (c *call) attributes(verb string) authz.Attributes { return c.path.attributes(c.user, verb) }

// body decodes what is written, and checks that it agrees with the path.
func (c *call) body() error {
	c.w.room = c.h.buffers.get() // no object refers to what it was decoded from
	data, err := readBody(c.w, c.r)
	if err != nil {
		return err
	}
	c.w.room = data
	media, err := bodyMedia(c.r)
	if err != nil {
		return err
	}
	obj, warnings, err := c.h.goTypes.decode(c.r.Context(), data, media, c.sent, c.path.subresource, c.req.FieldValidation)
	if err != nil && !isBusy(err) && c.sent.Name == "Eviction" { // kube-apiserver still accepts policy/v1beta1, which has the same fields.
		beta := *c.sent
		beta.Version = "v1beta1"
		if old, said, failed := c.h.goTypes.decode(c.r.Context(), data, media, &beta, c.path.subresource, c.req.FieldValidation); failed == nil {
			obj, warnings, err = old, said, nil
			c.sent.Stamp(obj)
		}
	}
	warn(c.w, warnings)
	if err != nil {
		return err
	}
	switch ns := obj.GetNamespace(); {
	case ns == "" || !c.kind.Namespaced:
		obj.SetNamespace(c.path.namespace)
	case ns != c.path.namespace:
		return apierrors.NewBadRequest("the namespace of the provided object does not match the namespace sent on the request")
	}
	if c.path.name != "" {
		switch name := obj.GetName(); {
		case name == "" && c.req.Verb == client.Update:
			return apierrors.NewBadRequest(fmt.Sprintf("the name of the object (%s based on URL) was undeterminable: name must be provided", c.path.name))
		case c.path.subresource == "token": // the server reports another name as an invalid field
		case name == "" && c.path.subresource != "eviction" && c.path.subresource != "binding":
			obj.SetName(c.path.name)
		case name != c.path.name && c.sent != c.kind && c.req.Verb == client.Create:
			return apierrors.NewBadRequest(fmt.Sprintf("name in URL does not match name in %s object", c.sent.Name))
		case name != c.path.name:
			return apierrors.NewBadRequest(fmt.Sprintf("the name of the object (%s) does not match the name on the URL (%s)", name, c.path.name))
		}
	}
	c.req.Object = obj
	if c.w.record != nil {
		c.w.record.Sent(c.sent, c.sent.Copy(obj)) // it may become the object that is stored
	}
	namespace, name := obj.GetNamespace(), obj.GetName()
	c.req.Again = func() (kind.Instance, error) {
		obj, _, err := c.h.goTypes.decode(context.Background(), data, media, c.sent, c.path.subresource, validateIgnore) // already paid for
		if err != nil {
			return nil, err
		}
		obj.SetNamespace(namespace)
		obj.SetName(name)
		return obj, nil
	}
	return nil
}

func (c *call) create() error {
	f, err := c.negotiate()
	if err != nil {
		return err
	}
	if err := c.writeOptions("CreateOptions"); err != nil {
		return err
	}
	if err := c.authorized(client.Create); err != nil {
		return err
	}
	if err := c.body(); err != nil {
		return err
	}
	return c.answer(f, http.StatusCreated)
}

func (c *call) update() error {
	f, err := c.negotiate()
	if err != nil {
		return err
	}
	if err := c.writeOptions("UpdateOptions"); err != nil {
		return err
	}
	if err := c.authorized(client.Update); err != nil {
		return err
	}
	if err := c.body(); err != nil {
		return err
	}
	return c.answer(f, http.StatusOK)
}

func (c *call) patch() error {
	f, err := c.negotiate()
	if err != nil {
		return err
	}
	if err := c.authorized(client.Patch); err != nil {
		return err
	}
	media, err := bodyMedia(c.r)
	if err != nil {
		return err
	}
	can := []string{string(types.JSONPatchType), string(types.MergePatchType), string(types.ApplyPatchType)}
	if c.kind.Protobuf() {
		can = append(can, string(types.StrategicMergePatchType))
	}
	if c.r.Header.Get("Content-Type") == "" || !slices.Contains(can, media) {
		if c.kind.IsDynamic() {
			return unsupportedMedia(can...)
		}
		return unrouted(http.StatusUnsupportedMediaType, "415: Unsupported Media Type")
	}
	c.req.PatchType = types.PatchType(media)
	if err := c.writeOptions("PatchOptions"); err != nil {
		return err
	}
	if c.req.PatchData, err = readBody(c.w, c.r); err != nil {
		return err
	}
	c.w.record.Patched(c.req.PatchData)
	if c.req.PatchType == types.ApplyPatchType && !json.Valid(c.req.PatchData) {
		err = admitYAML(c.r.Context(), c.req.PatchData)
	} else {
		err = c.h.goTypes.admitJSON(c.r.Context(), c.req.PatchData, nil)
	}
	if err != nil {
		return badBody("patch", err)
	}
	return c.answer(f, http.StatusOK)
}
