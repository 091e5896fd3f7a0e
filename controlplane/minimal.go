package controlplane

import (
	"context"
	"errors"
	"net/http"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/builtin"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/assembly"
	"github.com/keelson-dev/keelson/internal/cluster/systemobjects"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/scheduler/plugins"
)

// minimal is the assembly.Extension of a control plane without Kubernetes' workloads.
type minimal struct {
	cfg   *Config
	plane *assembly.Plane
}

func (minimal) Kinds() ([]*kind.Kind, bool) { return builtin.Essential(), false }

func (m minimal) SchedulerPlugins() []scheduler.Plugin {
	if w := m.cfg.Scheduler.Workload; w.Units == nil && w.Targets == nil {
		return nil
	}
	return []scheduler.Plugin{
		plugins.NodeName{}, plugins.Unschedulable{}, plugins.Taints{}, plugins.NodeAffinity{}, plugins.Ports{}, plugins.Resources{},
		plugins.Spread{}, plugins.PodAffinity{}, &plugins.Preemption{},
	}
}

func (m minimal) Check() error {
	if s := m.cfg.Scheduler; m.SchedulerPlugins() == nil && len(m.cfg.Stages)+len(s.Profiles)+len(s.Weights) > 0 {
		return errors.New("keelson: Scheduler.Workload: required with Stages, Profiles or Weights, since there are no pods to schedule")
	}
	return nil
}

func (minimal) Admission(self client.Client) (first, policies, last []admission.Plugin) {
	return []admission.Plugin{admission.NamespaceLifecycle(self), builtin.Requester()}, nil, nil
}

func (minimal) RunParts(ctx context.Context, controllers *rungroup.Group) error {
	select {
	case <-ctx.Done():
	case <-controllers.Context().Done():
	}
	return nil
}

func (m minimal) Migrate(ctx context.Context, k *kind.Kind, report []func(apiserver.Migration)) (apiserver.Migration, error) {
	return m.plane.Server.Migrate(ctx, k, report...)
}

func (minimal) ServiceCIDRs() systemobjects.ServiceCIDRs { return systemobjects.ServiceCIDRs{} }

func (minimal) APIComponents() (map[string]func(context.Context) error, error) { return nil, nil }

func (minimal) Controllers() []assembly.Controller     { return nil }
func (minimal) BeforeStore(context.Context) error      { return nil }
func (minimal) AfterStore(context.Context) error       { return nil }
func (minimal) ConfigureServer(*apiserver.Config)      {}
func (minimal) ConfigureHTTP(*http.Server) error       { return nil }
func (minimal) ConfigureObjects(*systemobjects.Config) {}
func (minimal) OpenParts() error                       { return nil }
func (minimal) CloseParts() error                      { return nil }
func (minimal) Close() error                           { return nil }
