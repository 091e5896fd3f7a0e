package controllertest_test

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	authorizationv1 "k8s.io/api/authorization/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/yaml"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authn/pki"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/accounttoken"
	"github.com/keelson-dev/keelson/controller/bootstraptoken"
	"github.com/keelson-dev/keelson/controller/certificate"
	"github.com/keelson-dev/keelson/controller/cloud"
	"github.com/keelson-dev/keelson/controller/cloud/cloudtest"
	"github.com/keelson-dev/keelson/controller/clusterinfo"
	"github.com/keelson-dev/keelson/controller/clusterroleaggregation"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/controller/cronjob"
	"github.com/keelson-dev/keelson/controller/daemonset"
	"github.com/keelson-dev/keelson/controller/deployment"
	"github.com/keelson-dev/keelson/controller/devicetaint"
	"github.com/keelson-dev/keelson/controller/disruption"
	"github.com/keelson-dev/keelson/controller/endpointslice"
	"github.com/keelson-dev/keelson/controller/ephemeralvolume"
	"github.com/keelson-dev/keelson/controller/fixture"
	"github.com/keelson-dev/keelson/controller/garbage"
	"github.com/keelson-dev/keelson/controller/job"
	"github.com/keelson-dev/keelson/controller/localvolume"
	"github.com/keelson-dev/keelson/controller/namespace"
	"github.com/keelson-dev/keelson/controller/nodeipam"
	"github.com/keelson-dev/keelson/controller/nodelifecycle"
	"github.com/keelson-dev/keelson/controller/podautoscaler"
	"github.com/keelson-dev/keelson/controller/podgc"
	"github.com/keelson-dev/keelson/controller/replicaset"
	"github.com/keelson-dev/keelson/controller/resourceclaim"
	"github.com/keelson-dev/keelson/controller/resourcequota"
	"github.com/keelson-dev/keelson/controller/servicerange"
	"github.com/keelson-dev/keelson/controller/statefulset"
	"github.com/keelson-dev/keelson/controller/storagemigration"
	"github.com/keelson-dev/keelson/controller/trustbundle"
	"github.com/keelson-dev/keelson/controller/volumeattachment"
	"github.com/keelson-dev/keelson/controller/volumebinding"
	"github.com/keelson-dev/keelson/controller/volumedriver"
	"github.com/keelson-dev/keelson/controller/volumeprotection"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/kubelet/csi/csitest"
	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/scheduler/plugins"
)

var (
	allFaults = flag.Bool("all-faults", false, "explore the built-in controllers with all single faults")
	pairs     = flag.Int("pairs", -1, "with -all-faults, how many pairs of faults to try for each built-in controller")
)

// builtinScenario is an entry of testdata/builtin.yaml, which explains the fields.
type builtinScenario struct {
	Name          string
	Cluster       []string
	Given         []json.RawMessage
	Ignore        [][]string
	Skip, Replays []string
	Steps         []struct {
		Apply, With          json.RawMessage
		Patch, Delete, Sleep string
		Policy               metav1.DeletionPropagation
	}
}

// TestExploreBuiltIn explores each built-in controller. By default it only restarts them at rest, and replays the
// faults that have shown bugs.
func TestExploreBuiltIn(t *testing.T) {
	testenv.Long(t)
	data, err := os.ReadFile("testdata/builtin.yaml")
	require.NoError(t, err)
	var scenarios []builtinScenario
	require.NoError(t, yaml.UnmarshalStrict(data, &scenarios))
	for _, s := range scenarios {
		t.Run(s.Name, func(t *testing.T) {
			e := controllertest.Explorer{Pairs: *pairs, Replays: 2, Skip: s.Skip}
			if !*allFaults {
				e.Only = []string{"restart"}
			}
			e.Explore(t, s.run)
			for _, replay := range s.Replays {
				e.Replay = replay
				e.Explore(t, s.run)
			}
		})
	}
}

func (s builtinScenario) run(t *controllertest.T) {
	cp := controllertest.New(t, controllertest.Admission(admission.Plugin{Name: "one collector", Validate: func(_ context.Context, r *admission.Request) error {
		if s.Name == "garbage" && r.User.Name == authn.System("garbage-collector").Name {
			return errors.New("the deployed collector does that")
		}
		return nil
	}}))
	nodes := controllertest.NewNodes(controllertest.NodeAgent{NoLeases: true, Brief: true})
	add := builtins(t, cp, nodes)
	for _, name := range s.Cluster {
		require.NoError(t, add(name, cp.Manager))
	}
	cp.Start()
	for _, manifest := range s.Given {
		cp.Apply(string(manifest))
	}
	for _, ignore := range s.Ignore {
		t.Ignore(ignore[0], ignore[1:]...)
	}
	cp.Deploy(func(m *controller.Manager) error { return add(s.Name, m) })
	send := func(req client.Request, target string) {
		words := append(strings.Fields(target), "")
		req.Kind = cp.Kinds.Resources()[slices.IndexFunc(cp.Kinds.Resources(), func(k *kind.Kind) bool { return k.Name == words[0] })]
		req.Name, req.Subresource = words[1], words[2]
		if before, after, ok := strings.Cut(req.Name, "/"); ok {
			req.Namespace, req.Name = before, after
		}
		_, err := cp.Client.Do(t.Context(), &req)
		require.NoError(t, err)
	}
	for _, step := range s.Steps {
		switch {
		case step.Apply != nil:
			t.Step("apply", func() { cp.Apply(string(step.Apply)) })
		case step.Patch != "":
			t.Step("patch "+step.Patch, func() {
				send(client.Request{Verb: client.Patch, PatchType: types.MergePatchType, PatchData: step.With}, step.Patch)
			})
		case step.Delete != "":
			req := client.Request{Verb: client.Delete}
			if step.Policy != "" {
				req.Delete.PropagationPolicy = &step.Policy
			}
			t.Step("delete "+step.Delete, func() { send(req, step.Delete) })
		default:
			d, err := time.ParseDuration(step.Sleep)
			require.NoError(t, err)
			t.Step("wait "+step.Sleep, func() { time.Sleep(d) })
		}
	}
}

// builtins returns a function that adds a controller by its name. A controller's external state outlives it.
func builtins(t *controllertest.T, cp *controllertest.ControlPlane, nodes *controllertest.Nodes) func(string, *controller.Manager) error {
	ca, err := pki.NewCA("test", 0)
	require.NoError(t, err)
	provider, disks := &cloudtest.Cloud{}, csitest.New(csitest.Config{Dir: t.TempDir(), Links: true, NoNodeExpansion: true})
	provider.AddInstance("node", cloud.Instance{})
	t.External("balancer", func() any { return provider.Balancers() })
	t.External("disks", func() any { return len(disks.Volumes()) })
	return func(name string, m *controller.Manager) error {
		switch name {
		case "nodes":
			return nodes.Add(m)
		case "scheduler":
			s, err := scheduler.New(m.Client(), plugins.Default(), scheduler.Config{})
			if err == nil {
				m.Add(s)
			}
			return err
		case "accounttoken":
			return accounttoken.New(m, accounttoken.Config{Sign: cp.Server.Tokens().Legacy})
		case "bootstraptoken":
			return bootstraptoken.New(m)
		case "certificate":
			return errors.Join(certificate.NewPodRequests(m), certificate.New(m, certificate.Config{
				Authority: ca, Allowed: func(context.Context, authorizationv1.SubjectAccessReviewSpec) (bool, error) { return true, nil },
			}))
		case "cloud":
			return cloud.New(m, cloud.Config{Provider: provider})
		case "clusterinfo":
			return clusterinfo.New(m)
		case "clusterroleaggregation":
			return clusterroleaggregation.New(m, clusterroleaggregation.Config{})
		case "cronjob":
			return cronjob.New(m, cronjob.Config{})
		case "daemonset":
			return daemonset.New(m, daemonset.Config{})
		case "deployment":
			return deployment.New(m, deployment.Config{})
		case "devicetaint":
			return devicetaint.New(m)
		case "disruption":
			return disruption.New(m, disruption.Config{Server: cp.Server})
		case "endpointslice":
			return endpointslice.New(m, endpointslice.Config{})
		case "ephemeralvolume":
			return ephemeralvolume.New(m)
		case "fixture":
			return fixture.New(m, kind.ServiceAccount, "default", nil)
		case "garbage":
			kinds, err := kind.NewSet(kind.ConfigMap.Kind(), kind.Secret.Kind())
			if err != nil {
				return err
			}
			return garbage.New(m, garbage.Config{Kinds: kinds})
		case "job":
			return job.New(m, job.Config{})
		case "localvolume":
			return localvolume.New(m, localvolume.Config{Remove: func(_ context.Context, _ *corev1.Node, volume string) error {
				return t.Call("remove "+volume, func() error { return nil })
			}})
		case "namespace":
			kinds, err := kind.NewSet(kind.ConfigMap.Kind(), kind.Secret.Kind(), kind.Pod.Kind(), kind.Namespace.Kind())
			if err != nil {
				return err
			}
			return namespace.New(m, namespace.Config{Kinds: kinds})
		case "nodeipam":
			return nodeipam.New(m, nodeipam.Config{Ranges: []netip.Prefix{netip.MustParsePrefix("10.244.0.0/16")}})
		case "nodelifecycle":
			return nodelifecycle.New(m, nodelifecycle.Config{Signs: nodes})
		case "podautoscaler":
			return podautoscaler.New(m, podautoscaler.Config{Kinds: cp.Server.Kinds, Usage: nodes.Metrics(), Stabilization: 30 * time.Second})
		case "podgc":
			return podgc.New(m, podgc.Config{})
		case "replicaset":
			return replicaset.New(m, replicaset.Config{})
		case "replicationcontroller":
			return replicaset.NewReplicationControllers(m, replicaset.Config{})
		case "resourceclaim":
			return resourceclaim.New(m)
		case "resourcequota":
			return resourcequota.New(m, resourcequota.Config{Kinds: cp.Kinds, Server: cp.Server})
		case "servicerange":
			return servicerange.New(m)
		case "statefulset":
			return statefulset.New(m, statefulset.Config{})
		case "storagemigration":
			return storagemigration.New(m, storagemigration.Config{Kinds: cp.Server.Kinds, Migrate: func(_ context.Context, k *kind.Kind, _ func(int, int)) error {
				return t.Call("migrate "+k.Name, func() error { return nil })
			}})
		case "trustbundle":
			return trustbundle.New(m, ca.CertPEM())
		case "volumeattachment":
			return volumeattachment.New(m)
		case "volumebinding":
			return volumebinding.New(m)
		case "volumedriver":
			return volumedriver.New(m, volumedriver.Config{Name: csitest.Name, Controller: disks})
		case "volumeprotection":
			return volumeprotection.New(m)
		}
		return errors.New("there is no controller " + name)
	}
}
