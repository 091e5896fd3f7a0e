package keelson

import (
	"context"

	"github.com/keelson-dev/keelson/apiserver/aggregation"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/podautoscaler"
)

// addAutoscaler adds the HPA controller. Unless Config.PodAutoscaler names other sources, it reads the metrics APIs that clients see.
func (c *Cluster) addAutoscaler(m *controller.Manager) error {
	cfg := c.cfg.PodAutoscaler
	if cfg.Kinds == nil {
		cfg.Kinds = c.core.Server.Kinds
	}
	usage := resourceMetrics{Client: c.usage, local: m.Client(), kinds: c.core.Server.Kinds}
	if aggregator := c.aggregation; aggregator != nil {
		api := podautoscaler.API{Kinds: c.core.Server.Kinds, Get: func(ctx context.Context, path string) ([]byte, error) {
			return aggregator.Get(ctx, authn.System("horizontal-pod-autoscaler"), path)
		}}
		usage.aggregator, usage.aggregated = aggregator, api.Usage()
		if cfg.Metrics == nil {
			cfg.Metrics = api
		}
	}
	if cfg.Usage == nil {
		cfg.Usage = usage
	}
	return podautoscaler.New(m, cfg)
}

// resourceMetrics reads metrics.k8s.io from whatever serves it now: an extension API server, a CRD, or the built-in source.
type resourceMetrics struct {
	client.Client // the built-in source

	aggregator *aggregation.Controller // nil without an HTTPS API
	aggregated client.Client
	kinds      func() *kind.Set
	local      client.Client
}

func (r resourceMetrics) Do(ctx context.Context, req *client.Request) (*client.Response, error) {
	if r.aggregator != nil && r.aggregator.Serves(req.Kind.GroupVersionKind().GroupVersion()) {
		return r.aggregated.Do(ctx, req)
	}
	if _, ok := r.kinds().Find(req.Kind); ok {
		return r.local.Do(ctx, req)
	}
	return r.Client.Do(ctx, req)
}
