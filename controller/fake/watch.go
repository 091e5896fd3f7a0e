package fake

import (
	"context"
	"encoding/json"
	"net/http"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/watch"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// Watch has goroutines until it is stopped or ctx is canceled.
func (c *fakeClient) Watch(ctx context.Context, list client.ObjectList, opts ...client.ListOption) (watch.Interface, error) {
	k, err := c.kindOf(list)
	if err != nil {
		return nil, err
	}
	empty, err := c.emptyItem(k, list)
	if err != nil {
		return nil, err
	}
	o := new(client.ListOptions).ApplyOptions(opts)
	options := o.AsListOptions().DeepCopy()
	options.Watch = true

	ctx, cancel := context.WithCancel(ctx)
	stream, err := c.request(http.MethodGet, k, o.Namespace, options).Stream(ctx)
	if err != nil {
		cancel()
		return nil, err
	}

	w := watcher{events: make(chan watch.Event), cancel: cancel}
	go func() {
		defer close(w.events)
		defer cancel()
		defer func() { _ = stream.Close() }()
		frames := json.NewDecoder(stream)
		for {
			var frame metav1.WatchEvent
			if frames.Decode(&frame) != nil {
				return
			}
			select {
			case w.events <- c.decodeEvent(frame, empty.DeepCopyObject()):
			case <-ctx.Done():
				return
			}
		}
	}()
	return w, nil
}

// emptyItem returns an object of the Go type that the items of a list have.
func (c *fakeClient) emptyItem(k *kind.Kind, list client.ObjectList) (runtime.Object, error) {
	switch list.(type) {
	case runtime.Unstructured:
		return &unstructured.Unstructured{}, nil
	case *metav1.PartialObjectMetadataList:
		return &metav1.PartialObjectMetadata{}, nil
	}
	return c.Scheme().New(k.GroupVersionKind())
}

func (c *fakeClient) decodeEvent(frame metav1.WatchEvent, into runtime.Object) watch.Event {
	event := watch.Event{Type: watch.EventType(frame.Type), Object: into}
	if event.Type == watch.Error {
		event.Object = &metav1.Status{}
	}
	u, err := toUnstructured(frame.Object)
	if err == nil {
		c.present(u, event.Object)
		err = decode(u.Object, event.Object)
	}
	if err != nil {
		return watch.Event{Type: watch.Error, Object: &apierrors.NewInternalError(err).ErrStatus}
	}
	return event
}

type watcher struct {
	events chan watch.Event
	cancel context.CancelFunc
}

func (w watcher) Stop()                          { w.cancel() }
func (w watcher) ResultChan() <-chan watch.Event { return w.events }
