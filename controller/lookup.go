package controller

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// Lookup is [Watches] for a function that reads other objects to find the keys, such as those of the objects that use a template.
//
// Its client gets and lists from memory, by namespace and labels. It has the controller's own kind and the kinds of its other sources,
// except those from an informer with a selector or a namespace. Any other request fails. keys must be quick and must not block.
//
// An error NotFound means that there are no further keys. After any other error, all objects of the controller are reconciled, so that
// the change is not lost, and the error is logged, at most once a minute.
func Lookup[T kind.Instance](t kind.Type[T], keys func(ctx context.Context, c client.Client, obj T) ([]Key, error),
	where ...Predicate,
) Source {
	if t.Kind() == nil || keys == nil {
		return Source{err: errors.New("a Lookup source needs a kind and a function from objects to keys")}
	}
	return Source{needsClient: true, attach: func(m *Manager, c *Controller) {
		l := &lookup{controller: c, kind: t.Kind()}
		Watches(t, func(obj T) []Key {
			<-c.attached // in a running manager, an informer can call this before New has attached the later sources
			found, err := keys(context.Background(), cacheReader{c}, obj)
			if client.IgnoreNotFound(err) != nil {
				return append(l.failed(obj, err), found...)
			}
			return found
		}, where...).attach(m, c)
	}}
}

// lookup is the state of a Lookup source in one controller. Only the goroutine of its informer uses it.
type lookup struct {
	controller *Controller
	kind       *kind.Kind
	logged     time.Time
}

// failed returns the keys of all objects of the controller, since any of them may use obj.
func (l *lookup) failed(obj kind.Instance, err error) (all []Key) {
	c := l.controller
	if time.Since(l.logged) >= time.Minute {
		l.logged = time.Now()
		reportMistake(c.manager.logger, "controller %q: the Lookup of %s %s has failed: %v", c.name, l.kind.Name, display(KeyOf(obj)), err)
	}
	if c.objects != nil {
		for _, user := range c.objects.cache.list() {
			all = append(all, KeyOf(user))
		}
	}
	return all
}

// cacheReader is a client that reads from the informers of a controller's sources.
//
// It has no other kinds, which makes a stale or unsynced cache harmless: the change that a read has missed reaches the controller later,
// through the source of that kind.
type cacheReader struct{ controller *Controller }

var errOnlyReads = errors.New("the client of Lookup can only get objects, and list them by namespace and labels")

func (r cacheReader) Do(_ context.Context, req *client.Request) (*client.Response, error) {
	if req == nil || req.Kind == nil || !isPlainRead(req) {
		return nil, errOnlyReads
	}
	at := slices.IndexFunc(r.controller.watched, func(i *informer) bool { return i.hasAll(req.Kind) })
	if at < 0 {
		return nil, fmt.Errorf("the client of Lookup has no cache of %s: add a source for that kind to the controller", req.Kind)
	}
	objects := r.controller.watched[at].cache
	namespace := req.Namespace
	if !req.Kind.Namespaced {
		namespace = ""
	}

	if req.Verb == client.Get {
		obj, exists := objects.get(Key{Namespace: namespace, Name: req.Name})
		if !exists {
			return nil, apierrors.NewNotFound(req.Kind.GroupResource(), req.Name)
		}
		return &client.Response{Object: obj}, nil
	}

	selector, err := labels.Parse(req.List.LabelSelector)
	if err != nil {
		return nil, apierrors.NewBadRequest(err.Error())
	}
	response := &client.Response{Revision: objects.revisionNow()}
	if namespace == "" {
		response.Items = objects.list()
	} else {
		response.Items = objects.inNamespace(namespace)
	}
	excluded := func(obj kind.Instance) bool { return !selector.Matches(labels.Set(obj.GetLabels())) }
	response.Items = slices.DeleteFunc(response.Items, excluded)
	return response, nil
}

func (cacheReader) Watch(context.Context, *client.Request) (client.Watcher, error) {
	return nil, errOnlyReads
}

// isPlainRead reports whether a request is a get or a list with no options but a label selector and client.Cached.
func isPlainRead(req *client.Request) bool {
	options := req.List
	options.LabelSelector = ""
	if options.ResourceVersion == "0" {
		options.ResourceVersion = ""
	}
	reads := req.Verb == client.Get || req.Verb == client.List
	return reads && req.Subresource == "" && options == metav1.ListOptions{}
}

// hasAll reports whether the informer caches all objects of a kind, in the kind's version and Go type.
func (i *informer) hasAll(k *kind.Kind) bool {
	selects := i.cfg.Namespace != "" || i.cfg.LabelSelector != "" || i.cfg.FieldSelector != ""
	return !selects && i.kind.GroupVersionKind() == k.GroupVersionKind() && i.kind.GoType() == k.GoType()
}
