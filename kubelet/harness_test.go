package kubelet_test

import (
	"context"
	"fmt"
	"io/fs"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	"go.uber.org/zap/zaptest"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/kubelet"
	"github.com/keelson-dev/keelson/kubelet/csi"
	"github.com/keelson-dev/keelson/kubelet/devices"
	kruntime "github.com/keelson-dev/keelson/runtime"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// node is a kubelet under test, with an in-memory control plane and a fake runtime.
type node struct {
	admit func(context.Context, *corev1.Pod) error
	t     *testing.T
	cp    *controllertest.ControlPlane
	rt    *runtimetest.Runtime
	face  kruntime.Runtime
	api   client.Client
	root  string
	k     *kubelet.Kubelet
	stop  func() // stops the kubelet; containers keep running

	drivers map[string]devices.Driver
	csi     map[string]csi.Driver
	machine fs.FS // the machine's files as the kubelet sees them; nil means the real ones
}

func newNode(t *testing.T, rt *runtimetest.Runtime) *node { return newNodeOn(t, rt, rt) }

// newNodeOn is newNode with a wrapper around the kubelet's fake runtime.
func newNodeOn(t *testing.T, rt *runtimetest.Runtime, face kruntime.Runtime) *node {
	// The tests write the priorities, overheads and sizes that these plugins would derive or reject.
	unchecked := controllertest.DisableAdmission("Priority", "RuntimeClass", "PodResizeValidator")
	cp := controllertest.New(t, unchecked, controllertest.ExtraFeatureGates())
	cp.Apply("apiVersion: v1\nkind: Namespace\nmetadata: {name: kube-node-lease}")
	n := &node{t: t, cp: cp, rt: rt, face: face, api: cp.Faults.Wrap(cp.Client), root: t.TempDir()}
	n.start()
	return n
}

func (n *node) start() {
	k, err := kubelet.New(n.api, n.face, kubelet.Config{
		NodeName: "n1", Root: n.root, Logger: zaptest.NewLogger(n.t), Address: "10.0.0.1", DeviceDrivers: n.drivers, CSIDrivers: n.csi, AdmitPod: n.admit,
		Capacity: corev1.ResourceList{"cpu": resource.MustParse("4"), "memory": resource.MustParse("8Gi")}, Authorize: kubelet.AllowAll,
	})
	require.NoError(n.t, err)
	if n.machine != nil {
		k.PretendFiles(n.machine)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- k.Run(ctx) }()
	stopped := false
	n.k = k
	n.stop = func() {
		if !stopped {
			stopped = true
			cancel()
			require.NoError(n.t, <-done)
		}
	}
	n.t.Cleanup(n.stop)
}

// run creates a pod on the node.
func (n *node) run(manifest string) *corev1.Pod {
	objects := n.cp.Apply(manifest)
	return objects[len(objects)-1].(*corev1.Pod)
}

func (n *node) wait(name string, cond func(*corev1.Pod) bool) *corev1.Pod {
	return controllertest.WaitFor(n.cp, kind.Pod, "default", name, cond)
}

// processes returns the IDs of running containers by name.
func (n *node) processes(pod string) map[string]string {
	list, err := n.rt.ListContainers(context.Background(), &runtimeapi.ContainerFilter{
		State:         &runtimeapi.ContainerStateValue{State: runtimeapi.ContainerState_CONTAINER_RUNNING},
		LabelSelector: map[string]string{"io.kubernetes.pod.name": pod},
	})
	require.NoError(n.t, err)
	out := map[string]string{}
	for _, c := range list {
		require.Empty(n.t, out[c.Metadata.Name], "two live containers of one name")
		out[c.Metadata.Name] = c.Id
	}
	return out
}

func ready(p *corev1.Pod) bool { return condition(p, corev1.PodReady) }

func condition(p *corev1.Pod, kind corev1.PodConditionType) bool {
	for _, c := range p.Status.Conditions {
		if c.Type == kind {
			return c.Status == corev1.ConditionTrue
		}
	}
	return false
}

func podOf(name, spec string) string {
	return fmt.Sprintf("apiVersion: v1\nkind: Pod\nmetadata: {name: %s}\nspec:\n  nodeName: n1\n%s", name, indent(spec))
}

func indent(s string) string {
	return "  " + strings.ReplaceAll(strings.TrimSpace(s), "\n", "\n  ") + "\n"
}

const serving = `containers: [{name: main, image: app, command: [serve]}]`
