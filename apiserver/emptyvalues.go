package apiserver

import (
	"bytes"
	"reflect"

	registration "k8s.io/api/admissionregistration/v1"
	networkingv1 "k8s.io/api/networking/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// This file implements Config.EmptyValuesDiffer. kube-apiserver compares the object of a request with one that it has read from
// storage. Storage drops some empty values, so a request that has one differs every time, although it stores the same.

// emptyValuesDiffer reports whether the call imitates that. A client in this process need not send what the wire would carry.
func (c *call) emptyValuesDiffer() bool { return c.server.cfg.EmptyValuesDiffer && c.req.WantForms }

// sameGeneration reports whether an update leaves unchanged all fields that metadata.generation tracks.
func (c *call) sameGeneration(obj, old kind.Instance) bool {
	if !c.emptyValuesDiffer() {
		return c.kind.SameSpec(obj, old)
	}
	// Of the strategies in Kubernetes' pkg/registry, these three use reflect.DeepEqual. All others compare semantically.
	switch o := obj.(type) {
	case *networkingv1.NetworkPolicy:
		return reflect.DeepEqual(o.Spec, old.(*networkingv1.NetworkPolicy).Spec)
	case *registration.MutatingWebhookConfiguration:
		return reflect.DeepEqual(o.Webhooks, old.(*registration.MutatingWebhookConfiguration).Webhooks)
	case *registration.ValidatingWebhookConfiguration:
		return reflect.DeepEqual(o.Webhooks, old.(*registration.ValidatingWebhookConfiguration).Webhooks)
	}
	return c.kind.SameSpec(obj, old)
}

// mayTakeLists reports whether an update may become the manager of an atomic list that it does not change. structured-merge-diff
// compares such lists as Go values, which differ if storage would normalize anything in them.
func (c *call) mayTakeLists(obj kind.Instance) bool {
	if !c.emptyValuesDiffer() || !c.kind.Protobuf() {
		return false
	}
	read, err := c.kind.Reread(c.kind.Copy(obj))
	return err == nil && !reflect.DeepEqual(read, obj)
}

// differsOnceRead reports whether an object is encoded differently once it has been decoded, so that kube-apiserver never finds it
// equal to its cached one. Examples are empty labels in an applied custom resource or in a resource embedded in it, and null data in
// a Secret. The update is then written even if the store has the same bytes. In a version other than the stored one, conversion drops
// such values, but the manager's time is still renewed, which is a change once a second.
func (c *call) differsOnceRead(obj kind.Instance) bool {
	k := c.kind
	if !c.emptyValuesDiffer() {
		return false
	}
	sent, err := k.Encode(obj)
	if err != nil {
		return false // the write reports it
	}
	read, err := k.Decode(sent)
	if err != nil {
		return false
	}
	again, err := k.Encode(read)
	return err == nil && !bytes.Equal(sent, again)
}
