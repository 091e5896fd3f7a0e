package aggregation

import (
	"context"

	"go.uber.org/zap"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// watchService returns a channel that receives after a Service or its EndpointSlices may have changed, until ctx is canceled.
func (c *Controller) watchService(ctx context.Context, ref *ServiceReference) <-chan struct{} {
	service := &client.Request{Verb: client.List, Kind: kind.Service.Kind()}
	client.Fields(fields.OneTermEqualSelector("metadata.name", ref.Name))(service)
	endpoints := &client.Request{Verb: client.List, Kind: kind.EndpointSlice.Kind()}
	client.Labels(labels.SelectorFromSet(labels.Set{discoveryv1.LabelServiceName: ref.Name}))(endpoints)

	changed := make(chan struct{}, 1)
	failed := func(err error) {
		c.log.Debug("cannot watch the Service of an APIService", zap.String("service", ref.Name), zap.Error(err))
	}
	for _, req := range []*client.Request{service, endpoints} {
		req.Namespace = ref.Namespace
		watch := func(ctx context.Context) error { return c.signalChanges(ctx, req, changed) }
		c.tending.Go(func() { client.Follow(ctx, watch, failed) })
	}
	return changed
}

// signalChanges signals each change of what req lists. It also signals when the watch starts, for the changes before that.
func (c *Controller) signalChanges(ctx context.Context, req *client.Request, changed chan<- struct{}) error {
	view, err := client.Open(ctx, c.client, req)
	if err != nil {
		return err
	}
	defer func() { _ = view.Watcher.Close() }()
	signal := func() { rungroup.Notify(changed) }
	signal()
	for {
		e, err := view.Watcher.Next(ctx)
		if err != nil {
			return err
		}
		if e.Type != client.Bookmark {
			signal()
		}
	}
}
