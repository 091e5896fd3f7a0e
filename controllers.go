package keelson

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/fields"

	"github.com/keelson-dev/keelson/apiserver/aggregation"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/apiserver/nodeproxy"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/accounttoken"
	"github.com/keelson-dev/keelson/controller/certificate"
	"github.com/keelson-dev/keelson/controller/cloud"
	"github.com/keelson-dev/keelson/controller/clusterinfo"
	"github.com/keelson-dev/keelson/controller/cronjob"
	"github.com/keelson-dev/keelson/controller/daemonset"
	"github.com/keelson-dev/keelson/controller/deployment"
	"github.com/keelson-dev/keelson/controller/devicetaint"
	"github.com/keelson-dev/keelson/controller/disruption"
	"github.com/keelson-dev/keelson/controller/endpointslice"
	"github.com/keelson-dev/keelson/controller/ephemeralvolume"
	"github.com/keelson-dev/keelson/controller/fixture"
	"github.com/keelson-dev/keelson/controller/job"
	"github.com/keelson-dev/keelson/controller/localvolume"
	"github.com/keelson-dev/keelson/controller/nodeipam"
	"github.com/keelson-dev/keelson/controller/nodelifecycle"
	"github.com/keelson-dev/keelson/controller/podautoscaler"
	"github.com/keelson-dev/keelson/controller/podgc"
	"github.com/keelson-dev/keelson/controller/replicaset"
	"github.com/keelson-dev/keelson/controller/resourceclaim"
	"github.com/keelson-dev/keelson/controller/servicerange"
	"github.com/keelson-dev/keelson/controller/statefulset"
	"github.com/keelson-dev/keelson/controller/storagemigration"
	"github.com/keelson-dev/keelson/controller/trustbundle"
	"github.com/keelson-dev/keelson/controller/volumeattachment"
	"github.com/keelson-dev/keelson/controller/volumebinding"
	"github.com/keelson-dev/keelson/controller/volumedriver"
	"github.com/keelson-dev/keelson/controller/volumeprotection"
	"github.com/keelson-dev/keelson/internal/kubernetes/schedsim"
	"github.com/keelson-dev/keelson/internal/plane"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// builtinControllers returns Kubernetes' controllers. A controller needs every resource that it reads: one that saw no pods or
// nodes, because they are not served, would delete what belongs to them.
func builtinControllers(c *Cluster) []plane.Controller {
	return slices.Concat(workloadControllers(c), identityControllers(c), volumeControllers(c), []plane.Controller{
		newController("endpointslice", "services", endpointSlices+" endpoints pods nodes", func(m *controller.Manager) error {
			cfg := c.cfg.EndpointSlice
			cfg.NoLoopback = !c.cfg.EmbeddedNetwork
			return endpointslice.New(m, cfg)
		}),
		newController("servicerange", "servicecidrs.networking.k8s.io", "services", servicerange.New),
		newController("nodelifecycle", "nodes", "pods", with(nodelifecycle.New, c.cfg.NodeLifecycle)),
		newController("podgc", "nodes", "pods", with(podgc.New, podgc.Config{})),
		coreOf(c).QuotaController(),
		newController("storagemigration", "storageversionmigrations.storagemigration.k8s.io", "", func(m *controller.Manager) error {
			return storagemigration.New(m, storagemigration.Config{Kinds: coreOf(c).Server.Kinds, Migrate: c.migrateFor})
		}),
		newController("resourceclaim", resourceClaims, "pods resourceclaimtemplates.resource.k8s.io", resourceclaim.New),
		newController("devicetaint", resourceClaims, "pods resourceslices.resource.k8s.io devicetaintrules.resource.k8s.io", devicetaint.New),
	}, configuredControllers(c))
}

// newController describes a controller. own and needs are resources, separated by spaces.
func newController(name, own, needs string, add func(*controller.Manager) error) plane.Controller {
	return plane.Controller{
		Name: name, For: strings.Fields(own), Needs: strings.Fields(needs),
		Add: func(t *plane.Term) error { return add(t.Manager) },
	}
}

func with[C any](add func(*controller.Manager, C) error, cfg C) func(*controller.Manager) error {
	return func(m *controller.Manager) error { return add(m, cfg) }
}

func workloadControllers(c *Cluster) []plane.Controller {
	return []plane.Controller{
		newController("deployment", "deployments.apps", "replicasets.apps pods", with(deployment.New, deployment.Config{})),
		newController("replicaset", "replicasets.apps", "pods", with(replicaset.New, replicaset.Config{})),
		newController("replicationcontroller", "replicationcontrollers", "pods", with(replicaset.NewReplicationControllers, replicaset.Config{})),
		newController("daemonset", "daemonsets.apps", "controllerrevisions.apps pods nodes", with(daemonset.New, daemonset.Config{})),
		newController("statefulset", "statefulsets.apps", "controllerrevisions.apps pods "+claims, with(statefulset.New, statefulset.Config{})),
		newController("job", "jobs.batch", "pods", with(job.New, job.Config{})),
		newController("cronjob", "cronjobs.batch", "jobs.batch", with(cronjob.New, cronjob.Config{})),
		newController("podautoscaler", "horizontalpodautoscalers.autoscaling", "pods", c.addAutoscaler),
		newController("disruption", disruptionBudgets, "pods deployments.apps replicasets.apps statefulsets.apps replicationcontrollers", func(m *controller.Manager) error {
			return disruption.New(m, disruption.Config{Server: coreOf(c).Server})
		}),
	}
}

func identityControllers(c *Cluster) []plane.Controller {
	withCA := func(add func(m *controller.Manager) error) func(*controller.Manager) error {
		return func(m *controller.Manager) error {
			if coreOf(c).Credentials == nil { // there is no HTTPS API
				return nil
			}
			return add(m)
		}
	}
	return []plane.Controller{
		newController("serviceaccount", "serviceaccounts", "", func(m *controller.Manager) error { return fixture.New(m, kind.ServiceAccount, "default", nil) }),
		newController("accounttoken", "serviceaccounts secrets", "", func(m *controller.Manager) error {
			cfg := accounttoken.Config{Sign: coreOf(c).Server.Tokens().Legacy}
			if cr := coreOf(c).Credentials; cr != nil {
				cfg.CurrentAuthority = cr.Bundle
				republishCA(c, m, kind.Secret, fields.OneTermEqualSelector("type", string(corev1.SecretTypeServiceAccountToken)), func(s *corev1.Secret) {
					if s.Data != nil && (s.Immutable == nil || !*s.Immutable) {
						s.Data[corev1.ServiceAccountRootCAKey] = cr.Bundle()
					}
				})
			}
			return accounttoken.New(m, cfg)
		}),
		newController("podcertificaterequest", "podcertificaterequests.certificates.k8s.io", "", certificate.NewPodRequests),
		newController("rootca", "configmaps pods", "", withCA(c.addRootCA)),
		newController("clusterinfo", "configmaps secrets", "", withCA(clusterinfo.New)),
		newController("trustbundle", "clustertrustbundles.certificates.k8s.io", "", withCA(func(m *controller.Manager) error {
			return trustbundle.Follow(m, coreOf(c).Credentials.Bundle, coreOf(c).Credentials.Changed)
		})),
	}
}

func volumeControllers(c *Cluster) []plane.Controller {
	return []plane.Controller{
		newController("volumeprotection", claims, "persistentvolumes volumeattributesclasses.storage.k8s.io pods", volumeprotection.New),
		newController("volumebinding", "persistentvolumes", claims+" pods "+storageClasses, volumebinding.New),
		newController("volumeattachment", "volumeattachments.storage.k8s.io", claims+" persistentvolumes pods nodes csidrivers.storage.k8s.io", volumeattachment.New),
		newController("ephemeralvolume", claims+" pods", "", ephemeralvolume.New),
		newController("localvolume", claims+" nodes", "persistentvolumes "+storageClasses, func(m *controller.Manager) error {
			nodes, err := nodeproxy.New(coreOf(c).As("kube-controller-manager"), c.nodesConfig())
			if err != nil {
				return err
			}
			return localvolume.New(m, localvolume.Config{Remove: nodes.RemoveVolume})
		}),
	}
}

// configuredControllers returns the controllers that a field of Config turns on.
func configuredControllers(c *Cluster) []plane.Controller {
	var all []plane.Controller
	if cfg := c.cfg.NodeIPAM; len(cfg.Ranges) > 0 {
		all = append(all, newController("nodeipam", "", "nodes", func(m *controller.Manager) error {
			cfg := cfg
			cfg.Reserved = append(slices.Clone(cfg.Reserved), coreOf(c).ServiceCIDRs.All()...)
			return nodeipam.New(m, cfg)
		}))
	}
	if len(c.cfg.CSIDrivers) > 0 {
		needs := append(inGroup("storage.k8s.io", "storageclasses", "volumeattributesclasses", "csinodes", "csidrivers", "volumeattachments", "csistoragecapacities"),
			claims, "persistentvolumes", "nodes", "secrets")
		all = append(all, plane.Controller{Name: "volumedriver", Needs: needs, Add: func(t *plane.Term) (err error) {
			for i := range c.cfg.CSIDrivers {
				err = errors.Join(err, volumedriver.New(t.Manager, c.cfg.CSIDrivers[i].Config))
			}
			return err
		}})
	}
	if c.cfg.Cloud.Provider != nil {
		needs := []string{"nodes", "pods", "services", "persistentvolumes", "daemonsets.apps", disruptionBudgets}
		add := func(t *plane.Term) error { return addCloud(c, t) }
		all = append(all, plane.Controller{Name: "cloud", Needs: needs, Add: add})
	}
	return all
}

// addCloud registers the controllers of Config.Cloud. If the term's own scheduler places pods on nodes, they ask it which pods would fit a
// machine that does not exist yet.
func addCloud(c *Cluster, t *plane.Term) error {
	cfg := c.cfg.Cloud
	if cfg.Scheduler == nil && t.Plugins != nil && c.cfg.Scheduler.Workload.Units == nil {
		cfg.Scheduler = simulator{t, controller.InformerFor(t.Manager, kind.Node)}
	}
	return cloud.New(t.Manager, cfg)
}

type simulator struct {
	term  *plane.Term
	nodes *controller.Informer[*corev1.Node]
}

// Simulate implements cloud.Scheduler.
func (s simulator) Simulate(ctx context.Context) (cloud.Simulation, error) {
	if err := s.term.Scheduler.Ready(ctx); err != nil {
		return nil, err
	}
	return schedsim.New(s.term.Scheduler.Snapshot(), s.nodes.List(), s.term.Plugins), nil
}

const rootCAMap = "kube-root-ca.crt"

// addRootCA adds the controller that publishes the CAs in every namespace.
func (c *Cluster) addRootCA(m *controller.Manager) error {
	cr := coreOf(c).Credentials
	fill := func(cm *corev1.ConfigMap) { cm.Data = map[string]string{"ca.crt": string(cr.Bundle())} }
	republishCA(c, m, kind.ConfigMap, fields.OneTermEqualSelector("metadata.name", rootCAMap), fill)
	return fixture.New(m, kind.ConfigMap, rootCAMap, fill)
}

// republishCA updates the objects that match a field selector whenever the CAs change. No watch notifies their controller of that change.
func republishCA[T kind.Instance](c *Cluster, m *controller.Manager, t kind.Type[T], selector fields.Selector, fill func(T)) {
	cr, objects := coreOf(c).Credentials, client.For(m.Client(), t)
	update := func(ctx context.Context) error {
		page, err := objects.List(ctx, client.Fields(selector))
		if err != nil {
			return err
		}
		var errs []error
		for _, obj := range page.Items {
			_, err := objects.Mutate(ctx, obj.GetNamespace(), obj.GetName(), func(obj T) error { fill(obj); return nil })
			errs = append(errs, client.IgnoreNotFound(err))
		}
		return errors.Join(errs...)
	}
	published := cr.Bundle()
	m.Add(controller.RunnableFunc(func(ctx context.Context) error {
		component := "CAs in " + t.Kind().String()
		defer coreOf(c).Failures.Report(component, nil) // the next leader takes over
		for ctx.Err() == nil {
			changed := cr.Changed()
			if bundle := cr.Bundle(); !bytes.Equal(bundle, published) {
				rungroup.Retry(ctx, func() bool {
					err := update(ctx)
					if ctx.Err() == nil {
						coreOf(c).Failures.Report(component, err)
					}
					return err == nil
				})
				published = bundle
			}
			select {
			case <-ctx.Done():
			case <-changed:
			}
		}
		return nil
	}))
}

// addAutoscaler adds the HPA controller. Unless Config.PodAutoscaler names other sources, it reads the metrics APIs that clients see.
func (c *Cluster) addAutoscaler(m *controller.Manager) error {
	cfg := c.cfg.PodAutoscaler
	if cfg.Kinds == nil {
		cfg.Kinds = coreOf(c).Server.Kinds
	}
	usage := resourceMetrics{Client: c.usage, local: m.Client(), kinds: coreOf(c).Server.Kinds}
	if aggregator := c.aggregation; aggregator != nil {
		api := podautoscaler.API{Kinds: coreOf(c).Server.Kinds, Get: func(ctx context.Context, path string) ([]byte, error) {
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
