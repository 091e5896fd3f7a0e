package plane

import (
	"context"
	"time"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/internal/plane/systemobjects"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// bootstrapping is a context key whose value is the cluster that writes its built-in objects. An admission function that
// reads the cluster during such a write must not wait for it to be ready.
type bootstrapping struct{}

// withdrawWait bounds how long a stopping member takes to leave the kubernetes Service.
const withdrawWait = 2 * time.Second

// ObjectsConfig returns the configuration of the built-in objects, which the caller may adjust.
func (c *Core) ObjectsConfig() systemobjects.Config {
	cfg := systemobjects.Config{
		Client: c.As("kube-apiserver"), Kinds: c.Kinds, Store: c.Store, ServiceCIDRs: c.ServiceCIDRs, Failures: c.Failures,
		Manifest: c.manifest, Logger: c.log, Named: c.replicated,
	}
	if cr := c.Credentials; cr != nil {
		cfg.API = &systemobjects.API{
			Endpoint: c.Advertised(false), ServicePort: 443, URL: c.externalURL(), Hosts: c.cfg.Hosts,
			CA: cr.Anchors, FrontProxyCA: cr.FrontProxyCA, CAChanged: cr.Changed, StoreCAs: cr.Persist,
		}
	}
	return cfg
}

// ReconcileObjects starts reconciling the built-in objects, and waits for the first round.
func (c *Core) ReconcileObjects(ctx context.Context, cfg systemobjects.Config) error {
	c.Objects = systemobjects.New(cfg)
	g := rungroup.New(context.WithValue(ctx, bootstrapping{}, c))
	g.Go("built-in objects", c.Objects.Run)
	c.Defer(func() error {
		err := g.Stop()
		if c.Store.Name() != "" && cfg.API != nil {
			last, cancel := context.WithTimeout(context.WithoutCancel(g.Context()), withdrawWait)
			defer cancel()
			if err := c.Objects.Withdraw(last); err != nil {
				c.log.Info("cannot leave the kubernetes Service; the other members will remove this one", zap.Error(err))
			}
		}
		return err
	})
	return c.Objects.Started(ctx)
}
