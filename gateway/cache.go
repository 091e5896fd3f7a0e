package gateway

import (
	"context"
	"net/http"
	"slices"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
)

// quorumTimeout limits the read with which Find confirms a miss.
const quorumTimeout = 5 * time.Second

// Find returns an object that accept allows, such as a unit that belongs to the sender of a request. Any other gets the same [*Error]
// with 404 as one that does not exist.
//
// It reads with client.Cached, so a hit needs no quorum. A cache may not have seen a recent creation or claim, so it confirms a miss with
// a consistent read, and returns 503 if that takes over 5 s. Authenticate the sender first, since each miss costs such a read.
func Find[T kind.Instance](ctx context.Context, objects client.Typed[T], namespace, name string, accept func(T) bool) (T, error) {
	obj, err := objects.Get(ctx, namespace, name, client.Cached())
	if err == nil && accept(obj) {
		return obj, nil
	}
	limited, cancel := context.WithTimeout(ctx, quorumTimeout)
	defer cancel()
	obj, err = objects.Get(limited, namespace, name)
	switch {
	case err == nil && accept(obj):
		return obj, nil
	case err == nil || apierrors.IsNotFound(err):
		err = &Error{Code: http.StatusNotFound}
	case limited.Err() != nil && ctx.Err() == nil:
		err = temporary(http.StatusServiceUnavailable, "no quorum of the control plane has responded")
	}
	var none T
	return none, err
}

// cachingClient serves the reads that allow it from the informers of Definition.Reads.
type cachingClient struct {
	client.Client
	informers map[schema.GroupVersionKind]*controller.Informer[kind.Instance]
}

func (c *cachingClient) Do(ctx context.Context, req *client.Request) (*client.Response, error) {
	if req == nil || req.Kind == nil || req.Subresource != "" || req.List.ResourceVersion != "0" {
		return c.Client.Do(ctx, req)
	}
	informer := c.informers[req.Kind.GroupVersionKind()]
	switch {
	case informer == nil || informer.Revision() == 0:
	case req.Verb == client.Get:
		return cachedObject(informer, req)
	case req.Verb == client.List && req.List.FieldSelector == "" && req.List.Limit == 0:
		return cachedList(informer, req)
	}
	return c.Client.Do(ctx, req)
}

func cachedObject(informer *controller.Informer[kind.Instance], req *client.Request) (*client.Response, error) {
	obj, found := informer.Get(req.Namespace, req.Name)
	if !found {
		return nil, apierrors.NewNotFound(schema.GroupResource{Group: req.Kind.Group, Resource: req.Kind.Plural}, req.Name)
	}
	return &client.Response{Object: obj}, nil
}

func cachedList(informer *controller.Informer[kind.Instance], req *client.Request) (*client.Response, error) {
	selector, err := labels.Parse(req.List.LabelSelector)
	if err != nil {
		return nil, apierrors.NewBadRequest(err.Error())
	}
	response := &client.Response{Revision: informer.Revision()}
	if req.Namespace == "" {
		response.Items = informer.List()
	} else {
		response.Items = informer.InNamespace(req.Namespace)
	}
	excluded := func(obj kind.Instance) bool { return !selector.Matches(labels.Set(obj.GetLabels())) }
	response.Items = slices.DeleteFunc(response.Items, excluded)
	return response, nil
}
