package main

import (
	"context"
	"errors"
	"fmt"
	"io"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/bench/internal/controlplane"
)

// podWatch watches the bound pods of a namespace. It decodes almost nothing, so that it takes little CPU from the servers on the same
// machine.
type podWatch struct {
	client      rest.Interface
	namespace   string
	version     string
	body        io.ReadCloser
	last, spare []byte // frames
}

// watchPods opens a watch that starts at the current revision.
func watchPods(ctx context.Context, c kubernetes.Interface, in string) (*podWatch, error) {
	list, err := c.CoreV1().Pods(in).List(ctx, metav1.ListOptions{Limit: 1})
	if err != nil {
		return nil, err
	}
	w := &podWatch{client: c.CoreV1().RESTClient(), namespace: in, version: list.ResourceVersion}
	return w, w.open(ctx)
}

func (w *podWatch) open(ctx context.Context) (err error) {
	w.body, err = w.client.Get().Namespace(w.namespace).Resource("pods").SetHeader("Accept", controlplane.Protobuf).
		Param("watch", "true").Param("resourceVersion", w.version).Param("timeoutSeconds", "3600").Param("fieldSelector", "spec.nodeName!=").Stream(ctx)
	return err
}

func (w *podWatch) close() { _ = w.body.Close() } // it was only read

// bound returns when one more pod has a node.
func (w *podWatch) bound(ctx context.Context) error {
	for {
		if event, err := w.next(ctx); err != nil || event == watch.Added {
			return err
		}
	}
}

// next returns the next pod event.
func (w *podWatch) next(ctx context.Context) (watch.EventType, error) {
	for {
		frame, err := controlplane.ReadFrame(w.body, w.spare)
		if err != nil {
			if err := w.reopen(ctx, err); err != nil {
				return "", err
			}
			continue
		}
		w.last, w.spare = frame, w.last
		var event metav1.WatchEvent
		if err := event.Unmarshal(frame); err != nil {
			return "", err
		}
		if event.Type == string(watch.Error) {
			return "", fmt.Errorf("the watch ended: %q", event.Object.Raw)
		}
		return watch.EventType(event.Type), nil
	}
}

// revision returns the revision of the last event.
func (w *podWatch) revision() (int64, error) {
	pod, err := controlplane.EventPod(w.last)
	if err != nil {
		return 0, err
	}
	return client.ParseRevision(pod.ResourceVersion)
}

// reopen resumes a watch that its server has closed, as servers do with slow watchers.
func (w *podWatch) reopen(ctx context.Context, ended error) error {
	if ctx.Err() != nil || (!errors.Is(ended, io.EOF) && !errors.Is(ended, io.ErrUnexpectedEOF)) {
		return errors.Join(ended, ctx.Err())
	}
	if len(w.last) > 0 {
		pod, err := controlplane.EventPod(w.last)
		if err != nil {
			return err
		}
		w.version = pod.ResourceVersion
	}
	w.close()
	return w.open(ctx)
}
