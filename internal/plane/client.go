package plane

import (
	"context"
	"io"
	"sync/atomic"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// lateClient is a client of a cluster that may not be ready yet: a request waits for it.
type lateClient struct {
	core *Core // nil if self is set
	self *Self
	user authn.User

	own atomic.Pointer[ownClient] // since the cluster was ready
}

// ownClient is the client of a control plane's API server.
type ownClient struct {
	everything
	core *Core
}

// everything is what the API server's own client can do.
type everything interface {
	client.Client
	client.Getter
	client.Viewer
	client.Streamer
	client.Transactor
	client.Historian
	client.Explainer
}

func (c *lateClient) real(ctx context.Context) (_ everything, err error) {
	core := c.core
	if core == nil {
		if core, err = c.self.await(ctx); err != nil {
			return nil, err
		}
	}
	if ctx.Value(bootstrapping{}) != core {
		if err := core.Ready(ctx); err != nil {
			return nil, err
		}
	}
	own := c.own.Load()
	if own == nil || own.core != core {
		own = &ownClient{core.Server.Client(c.user).(everything), core}
		c.own.Store(own)
	}
	return own.everything, nil
}

func (c *lateClient) Do(ctx context.Context, req *client.Request) (*client.Response, error) {
	r, err := c.real(ctx)
	if err != nil {
		return nil, err
	}
	return r.Do(ctx, req)
}

// Get implements client.Getter.
func (c *lateClient) Get(ctx context.Context, k *kind.Kind, namespace, name string, opts ...client.Option) (kind.Instance, error) {
	r, err := c.real(ctx)
	if err != nil {
		return nil, err
	}
	return r.Get(ctx, k, namespace, name, opts...)
}

// List implements client.Getter.
func (c *lateClient) List(ctx context.Context, k *kind.Kind, opts ...client.Option) (*client.Response, error) {
	r, err := c.real(ctx)
	if err != nil {
		return nil, err
	}
	return r.List(ctx, k, opts...)
}

func (c *lateClient) Watch(ctx context.Context, req *client.Request) (client.Watcher, error) {
	r, err := c.real(ctx)
	if err != nil {
		return nil, err
	}
	return r.Watch(ctx, req)
}

// View implements client.Viewer.
func (c *lateClient) View(ctx context.Context, req *client.Request) (*client.View, error) {
	r, err := c.real(ctx)
	if err != nil {
		return nil, err
	}
	return r.View(ctx, req)
}

// Transact implements client.Transactor.
func (c *lateClient) Transact(ctx context.Context, reqs ...*client.Request) ([]*client.Response, error) {
	r, err := c.real(ctx)
	if err != nil {
		return nil, err
	}
	return r.Transact(ctx, reqs...)
}

// History implements client.Historian.
func (c *lateClient) History(ctx context.Context, req *client.Request) ([]client.Version, error) {
	r, err := c.real(ctx)
	if err != nil {
		return nil, err
	}
	return r.History(ctx, req)
}

// Explain implements client.Explainer.
func (c *lateClient) Explain(ctx context.Context, req *client.Request) (*client.Explanation, error) {
	r, err := c.real(ctx)
	if err != nil {
		return nil, err
	}
	return r.Explain(ctx, req)
}

// Logs and Exec implement client.Streamer.
func (c *lateClient) Logs(ctx context.Context, namespace, pod string, opts corev1.PodLogOptions) (io.ReadCloser, error) {
	r, err := c.real(ctx)
	if err != nil {
		return nil, err
	}
	return r.Logs(ctx, namespace, pod, opts)
}

func (c *lateClient) Exec(ctx context.Context, namespace, pod string, opts corev1.PodExecOptions, streams client.Streams) error {
	r, err := c.real(ctx)
	if err != nil {
		return err
	}
	return r.Exec(ctx, namespace, pod, opts, streams)
}
