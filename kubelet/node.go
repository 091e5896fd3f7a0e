package kubelet

import (
	"context"
	"fmt"
	"maps"
	"os"
	goruntime "runtime"
	"slices"
	"strconv"
	"time"

	"go.uber.org/zap"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// prefix is what container ids begin with in the API, such as containerd://.
func (k *Kubelet) prefix() string {
	if p := k.idPrefix.Load(); p != nil {
		return *p
	}
	return "runtime://"
}

// runtimeVersion returns the runtime's name and version, such as containerd://2.3.4, and sets the prefix of container IDs.
func (k *Kubelet) runtimeVersion(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, k.config.queryTimeout())
	defer cancel()
	v, err := k.runtime.Version(ctx, "v1")
	if err != nil {
		return "", err
	}
	prefix := v.GetRuntimeName() + "://"
	k.idPrefix.Store(&prefix)
	return prefix + v.GetRuntimeVersion(), nil
}

// controllerAttaches is the annotation of a node whose volumes the control plane attaches, which is every one. Network plugins such as flannel add theirs
// to a node's annotations, and fail where there is none.
const controllerAttaches = "volumes.kubernetes.io/controller-managed-attach-detach"

func (k *Kubelet) labels() map[string]string {
	out := map[string]string{
		corev1.LabelHostname: k.config.NodeName, corev1.LabelOSStable: goruntime.GOOS, corev1.LabelArchStable: goruntime.GOARCH,
		"beta.kubernetes.io/os": goruntime.GOOS, "beta.kubernetes.io/arch": goruntime.GOARCH, // which older manifests select by
	}
	maps.Copy(out, k.config.Labels)
	return out
}

func conditionOf(st *corev1.NodeStatus) corev1.ConditionStatus {
	for _, c := range st.Conditions {
		if c.Type == corev1.NodeReady {
			return c.Status
		}
	}
	return corev1.ConditionUnknown
}

func (k *Kubelet) writeNode(ctx context.Context, status *corev1.NodeStatus) (*corev1.Node, error) {
	return client.For(k.client, kind.Node).MutateStatus(ctx, "", k.config.NodeName, func(n *corev1.Node) error {
		old := n.Status
		n.Status = *status.DeepCopy()
		n.Status.VolumesAttached, n.Status.VolumesInUse = old.VolumesAttached, k.volumesInUse()
		keepExtended(n.Status.Capacity, old.Capacity)
		keepExtended(n.Status.Allocatable, old.Allocatable)
		if n.Spec.ProviderID != "" && len(old.Addresses) > 0 {
			n.Status.Addresses = old.Addresses // its cloud knows them
		}
		others := slices.DeleteFunc(slices.Clone(old.Conditions), func(c corev1.NodeCondition) bool {
			return slices.ContainsFunc(status.Conditions, func(own corev1.NodeCondition) bool { return own.Type == c.Type })
		})
		n.Status.Conditions = append(others, n.Status.Conditions...) // scripts expect Ready to be the last
		stamp(&n.Status, &old, time.Now())
		return nil
	})
}

// keepExtended keeps what others say that the node has, such as example.com/dongle: the agent knows nothing of it.
func keepExtended(list, old corev1.ResourceList) {
	for name, q := range old {
		if _, own := list[name]; !own && extended(name) {
			list[name] = q
		}
	}
}

// stamp sets the times of the agent's conditions.
func stamp(st, old *corev1.NodeStatus, now time.Time) {
	for i := range st.Conditions {
		c := &st.Conditions[i]
		if !slices.Contains([]corev1.NodeConditionType{corev1.NodeReady, corev1.NodeMemoryPressure, corev1.NodeDiskPressure, corev1.NodePIDPressure}, c.Type) {
			continue
		}
		c.LastHeartbeatTime = metav1.NewTime(now.Truncate(time.Second))
		c.LastTransitionTime = c.LastHeartbeatTime
		if old == nil {
			continue
		}
		for _, o := range old.Conditions {
			if o.Type == c.Type && o.Status == c.Status {
				c.LastTransitionTime = o.LastTransitionTime
			}
		}
	}
}

// nodeStatus is the Node's status without times.
func (k *Kubelet) nodeStatus(ctx context.Context) *corev1.NodeStatus {
	st := &corev1.NodeStatus{
		Addresses:       k.config.nodeAddresses(),
		DaemonEndpoints: corev1.NodeDaemonEndpoints{KubeletEndpoint: corev1.DaemonEndpoint{Port: k.config.Port}},
		NodeInfo: corev1.NodeSystemInfo{
			OperatingSystem: goruntime.GOOS, Architecture: goruntime.GOARCH, KubeletVersion: kubeletVersion,
			MachineID: k.machineID("etc/machine-id", "var/lib/dbus/machine-id"), BootID: k.bootID(),
			SystemUUID: k.machineID("sys/class/dmi/id/product_uuid", "proc/device-tree/system-id", "etc/machine-id"),
		},
	}
	st.Capacity, st.Allocatable = k.nodeResources()
	st.DeclaredFeatures = []string{"RestartAllContainersOnContainerExits"} // of what the scheduler looks for, see plugins.DeclaredFeatures; in order
	st.NodeInfo.OSImage, st.NodeInfo.KernelVersion = machineSystem()
	query, cancel := context.WithTimeout(ctx, k.config.queryTimeout())
	defer cancel()
	ready, reason, message := corev1.ConditionTrue, "KubeletReady", "the node agent is posting ready status"
	if version, err := k.runtimeVersion(query); err != nil {
		ready, reason, message = corev1.ConditionFalse, "KubeletNotReady", "container runtime: "+err.Error()
	} else {
		st.NodeInfo.ContainerRuntimeVersion = version
		if r, err := k.runtime.Status(query, false); err != nil {
			ready, reason, message = corev1.ConditionFalse, "KubeletNotReady", "container runtime: "+err.Error()
		} else {
			if why := unreadiness(r.GetStatus().GetConditions()); why != "" {
				ready, reason, message = corev1.ConditionFalse, "KubeletNotReady", why
			}
			st.RuntimeHandlers, st.Features = runtimeFeatures(r)
			if images, err := k.runtime.ListImages(query, nil); err == nil {
				st.Images = nodeImages(images)
			}
		}
	}
	if k.shuttingDown.Load() {
		ready, reason, message = corev1.ConditionFalse, "KubeletNotReady", "node is shutting down"
	}
	now := time.Now()
	st.Conditions = []corev1.NodeCondition{
		k.pressure.condition(corev1.NodeMemoryPressure, now),
		k.pressure.condition(corev1.NodeDiskPressure, now),
		k.pressure.condition(corev1.NodePIDPressure, now),
		{Type: corev1.NodeReady, Status: ready, Reason: reason, Message: message},
	}
	return st
}

// leaseNamespace is where nodes have their heartbeats. Somebody else makes it; until then renewing fails and is tried again.
const leaseNamespace = "kube-node-lease"

// heartbeat renews the node's Lease.
func (k *Kubelet) heartbeat(ctx context.Context) {
	delay := 200 * time.Millisecond
	for ctx.Err() == nil {
		wait := k.config.HeartbeatEvery
		if err := k.renew(ctx); err != nil && ctx.Err() == nil {
			if !apierrors.IsNotFound(err) { // registerNode reports a missing Node
				k.logger.Info("renew node lease", zap.Error(err))
			}
			wait, delay = delay, min(2*delay, k.config.HeartbeatEvery)
		} else {
			delay = 200 * time.Millisecond
		}
		rungroup.Sleep(ctx, wait)
	}
}

func (k *Kubelet) renew(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, apiTimeout)
	defer cancel()
	leases := client.For(k.client, kind.Lease)
	now := metav1.NewMicroTime(time.Now())
	seconds := int32(max(4*k.config.HeartbeatEvery/time.Second, 1))
	holder := k.config.NodeName
	_, err := leases.Mutate(ctx, leaseNamespace, holder, func(l *coordinationv1.Lease) error {
		l.Spec.HolderIdentity, l.Spec.LeaseDurationSeconds, l.Spec.RenewTime = &holder, &seconds, &now
		if node := k.node.Load(); node != nil && len(l.OwnerReferences) == 0 { // an earlier release may have created it before the Node
			l.OwnerReferences = []metav1.OwnerReference{ownerReference(node)}
		}
		return nil
	})
	if !apierrors.IsNotFound(err) {
		return err
	}
	lease := &coordinationv1.Lease{
		ObjectMeta: metav1.ObjectMeta{Namespace: leaseNamespace, Name: holder},
		Spec:       coordinationv1.LeaseSpec{HolderIdentity: &holder, LeaseDurationSeconds: &seconds, RenewTime: &now},
	}
	node, err := client.For(k.client, kind.Node).Get(ctx, "", holder)
	if err != nil {
		return err // a Lease without an owner would outlive the Node
	}
	lease.OwnerReferences = []metav1.OwnerReference{ownerReference(node)}
	_, err = leases.Create(ctx, lease)
	return err
}

// unreadiness tells why a runtime can't run pods, or nothing. Runtimes have more conditions than the two that CRI makes decisive: containerd's warns
// of settings that a later version won't know.
func unreadiness(conditions []*runtimeapi.RuntimeCondition) string {
	for _, want := range []struct{ name, what string }{{runtimeapi.RuntimeReady, "container runtime"}, {runtimeapi.NetworkReady, "container runtime network"}} {
		i := slices.IndexFunc(conditions, func(c *runtimeapi.RuntimeCondition) bool { return c.GetType() == want.name })
		if i < 0 {
			return want.what + " not ready: the runtime does not say " + want.name
		}
		if c := conditions[i]; !c.GetStatus() {
			return fmt.Sprintf("%s not ready: %s=false reason:%s message:%s", want.what, want.name, c.GetReason(), c.GetMessage())
		}
	}
	return ""
}

// bootID tells one life of the machine from another. The pods of an embedded runtime have no machine of their own: theirs is the agent's process.
func (k *Kubelet) bootID() string {
	if k.remote {
		if id, err := machineBoot(); err == nil {
			return id
		}
	}
	return strconv.Itoa(os.Getpid())
}
