package keelson

import (
	"errors"
	"slices"

	policyv1 "k8s.io/api/policy/v1"

	"github.com/keelson-dev/keelson/apiserver/aggregation"
	"github.com/keelson-dev/keelson/apiserver/builtin"
	"github.com/keelson-dev/keelson/apiserver/crd"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/plane"
	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/scheduler/plugins"
)

// Resources with long names, as they are written in Config.APIs.
const (
	apiServices         = "apiservices.apiregistration.k8s.io"
	certificateRequests = "certificatesigningrequests.certificates.k8s.io"
	claims              = "persistentvolumeclaims"
	crds                = "customresourcedefinitions.apiextensions.k8s.io"
	disruptionBudgets   = "poddisruptionbudgets.policy"
	endpointSlices      = "endpointslices.discovery.k8s.io"
	flowSchemas         = "flowschemas.flowcontrol.apiserver.k8s.io"
	podGroups           = "podgroups.scheduling.k8s.io"
	priorityClasses     = "priorityclasses.scheduling.k8s.io"
	priorityLevels      = "prioritylevelconfigurations.flowcontrol.apiserver.k8s.io"
	resourceClaims      = "resourceclaims.resource.k8s.io"
	storageClasses      = "storageclasses.storage.k8s.io"
)

func inGroup(group string, resources ...string) []string {
	out := make([]string, len(resources))
	for i, r := range resources {
		out[i] = r + "." + group
	}
	return out
}

// builtins describes Kubernetes to the shared implementation.
func (c *Config) builtins() plane.Builtins {
	kinds := builtin.KindsWith(builtin.Options{EmbeddedNetwork: c.EmbeddedNetwork})
	b := plane.Builtins{Kinds: append(kinds, crd.Type().Kind(), aggregation.Type().Kind())}
	if c.EmbeddedNetwork {
		b.Standalone = errEmbeddedNetwork
	}
	return b
}

// checkAPIs returns an error if the selected kinds and controllers cannot work together.
func (c *Cluster) checkAPIs() error {
	errs := []error{c.cfg.checkServers(coreOf(c).Kinds)}
	require := func(applies bool, feature string, resources ...string) {
		if applies {
			errs = append(errs, coreOf(c).Require(feature, resources...))
		}
	}
	for _, pair := range [][2]string{ // the API server reads the second to admit or act on the first
		{"bindings", "pods"}, {"pods", priorityClasses}, {podGroups, priorityClasses}, {"workloads.scheduling.k8s.io", priorityClasses},
		{claims, storageClasses}, {"ingresses.networking.k8s.io", "ingressclasses.networking.k8s.io"},
		{flowSchemas, priorityLevels}, {priorityLevels, flowSchemas},
	} {
		require(coreOf(c).Serves(pair[0]), "serving "+pair[0], pair[1])
	}
	require(len(c.cfg.APIServers) > 0, "APIServers", apiServices)
	require(c.cfg.Proxy != nil, "Proxy", "services", endpointSlices, "nodes")
	require(c.cfg.DNS != "", "DNS", "services", endpointSlices)
	if len(c.cfg.Nodes) > 0 {
		errs = append(errs, c.checkKubelets("Nodes"))
	}
	if c.cfg.BuiltinControllers != nil {
		for _, b := range configuredControllers(c) {
			errs = append(errs, coreOf(c).RequireControllers("this Config", b.Name))
		}
	}
	if w := c.cfg.Scheduler.Workload; c.cfg.Without&Scheduler == 0 && w.Units == nil {
		require(len(c.cfg.Stages) > 0 || coreOf(c).Serves("pods"), "the scheduler (see Without)", "pods", "nodes")
	}
	if c.schedulesPods() {
		for _, p := range plugins.Default() {
			own, needs := pluginAPIs(p)
			require(coreOf(c).Serves(own...), "the scheduler plugin "+p.Name(), needs...)
		}
	}
	return errors.Join(errs...)
}

// checkKubelets returns an error if a prerequisite of a feature that runs kubelets is missing.
func (c *Cluster) checkKubelets(feature string, more ...string) error {
	return coreOf(c).Require(feature, append([]string{"pods", "nodes", "services", "configmaps", "secrets"}, more...)...)
}

func (c *Cluster) schedulesPods() bool {
	units := c.cfg.Scheduler.Workload.Units
	return c.cfg.Without&Scheduler == 0 && coreOf(c).Serves("pods") && (units == nil || units.Is(kind.Pod.Kind()))
}

// selectScheduler turns the scheduler on, if it has something to schedule.
func (c *Cluster) selectScheduler() error {
	w := c.cfg.Scheduler.Workload
	noWorkload := func() bool { return w.Units == nil && w.Targets == nil && !coreOf(c).Serves("pods") }
	if c.cfg.Without&Scheduler != 0 || noWorkload() {
		return nil
	}
	return coreOf(c).SelectScheduler(c.schedulerPlugins)
}

// schedulerPlugins returns the default plugins. A plugin for pods is omitted if the resources that it handles are not served.
func (c *Cluster) schedulerPlugins() []scheduler.Plugin {
	return slices.DeleteFunc(plugins.Default(), func(p scheduler.Plugin) bool {
		if preemption, ok := p.(*plugins.Preemption); ok && !coreOf(c).Serves(disruptionBudgets) {
			preemption.Budgets = func() []*policyv1.PodDisruptionBudget { return nil }
		}
		own, _ := pluginAPIs(p)
		return !coreOf(c).Serves(own...)
	})
}

// pluginAPIs returns the resources that a default scheduler plugin handles, and the other resources that it watches.
func pluginAPIs(p scheduler.Plugin) (own, needs []string) {
	switch p.(type) {
	case *plugins.VolumeRestrictions, *plugins.VolumeZone:
		return []string{claims}, []string{"persistentvolumes"}
	case *plugins.VolumeBinding:
		return []string{claims}, append(inGroup("storage.k8s.io", "storageclasses", "csidrivers", "csistoragecapacities"), "persistentvolumes")
	case *plugins.NodeVolumeLimits:
		return []string{claims}, append(inGroup("storage.k8s.io", "storageclasses", "csidrivers", "csinodes", "volumeattachments"), "persistentvolumes")
	case *plugins.DynamicResources:
		return []string{resourceClaims}, inGroup("resource.k8s.io", "deviceclasses", "resourceslices", "devicetaintrules")
	case *plugins.GangScheduling:
		return []string{podGroups}, nil
	case *plugins.Coscheduling:
		return []string{crds}, nil
	}
	return nil, nil
}
