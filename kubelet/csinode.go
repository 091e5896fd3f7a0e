package kubelet

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/kubelet/csi"
)

// csiNode returns the drivers for a node's CSINode, and the labels that the Node needs for their volumes' node affinity. A driver whose
// topology conflicts with the Node's labels is omitted, with an error.
func csiNode(drivers []csi.Info, labels map[string]string) (entries []storagev1.CSINodeDriver, add map[string]string, err error) {
	add = map[string]string{}
	var errs []error
next:
	for _, d := range drivers {
		for _, key := range slices.Sorted(maps.Keys(d.Topology)) {
			has, known := labels[key]
			if other, named := add[key]; named {
				has, known = other, true
			}
			if known && has != d.Topology[key] {
				errs = append(errs, fmt.Errorf("CSI driver %s is at %s=%s, and the Node has the label %s=%s", d.Name, key, d.Topology[key], key, has))
				continue next
			}
		}
		maps.Copy(add, d.Topology)
		e := storagev1.CSINodeDriver{Name: d.Name, NodeID: d.NodeID, TopologyKeys: slices.Sorted(maps.Keys(d.Topology))}
		if d.MaxVolumes > 0 {
			e.Allocatable = &storagev1.VolumeNodeResources{Count: new(int32(min(d.MaxVolumes, math.MaxInt32)))}
		}
		entries = append(entries, e)
	}
	return entries, add, errors.Join(errs...)
}

// mergeDrivers updates a CSINode's entries. Entries of drivers that have not registered yet, as after a reboot, stay unless the drivers are
// gone. An entry is immutable, so it is removed and then recreated: again reports that the next write has to recreate it.
func mergeDrivers(old, want []storagev1.CSINodeDriver, gone map[string]bool) (next []storagev1.CSINodeDriver, again bool) {
	for _, o := range old {
		i := slices.IndexFunc(want, func(w storagev1.CSINodeDriver) bool { return w.Name == o.Name })
		if i < 0 {
			if !gone[o.Name] {
				next = append(next, o)
			}
			continue
		}
		if w := want[i]; w.NodeID == o.NodeID && slices.Equal(w.TopologyKeys, o.TopologyKeys) {
			next = append(next, w)
		} else {
			again = true
		}
	}
	for _, w := range want {
		if !slices.ContainsFunc(old, func(o storagev1.CSINodeDriver) bool { return o.Name == w.Name }) {
			next = append(next, w)
		}
	}
	return next, again
}

// tellDrivers writes the node's drivers to its CSINode. A node that never had any has no CSINode.
func (k *Kubelet) tellDrivers(ctx context.Context, drivers []csi.Info, gone map[string]bool) error {
	ctx, cancel := context.WithTimeout(ctx, apiTimeout)
	defer cancel()
	nodes, own := client.For(k.client, kind.Node), client.For(k.client, kind.CSINode)
	node, err := nodes.Get(ctx, "", k.config.NodeName)
	if err != nil {
		return err
	}
	entries, labels, wrong := csiNode(drivers, node.Labels)
	if len(labels) > 0 {
		if _, err := nodes.Mutate(ctx, "", node.Name, func(n *corev1.Node) error {
			if n.Labels == nil {
				n.Labels = map[string]string{}
			}
			maps.Copy(n.Labels, labels)
			return nil
		}); err != nil {
			return err
		}
	}
	for again := true; again; {
		_, err := own.Mutate(ctx, "", node.Name, func(c *storagev1.CSINode) error {
			var next []storagev1.CSINodeDriver
			if next, again = mergeDrivers(c.Spec.Drivers, entries, gone); !equality.Semantic.DeepEqual(next, c.Spec.Drivers) {
				c.Spec.Drivers = next
			}
			return nil
		})
		if apierrors.IsNotFound(err) {
			if again = false; len(entries) == 0 {
				break
			}
			_, err = own.Create(ctx, &storagev1.CSINode{
				ObjectMeta: metav1.ObjectMeta{Name: node.Name, OwnerReferences: []metav1.OwnerReference{{APIVersion: "v1", Kind: "Node", Name: node.Name, UID: node.UID}}},
				Spec:       storagev1.CSINodeSpec{Drivers: entries},
			})
		}
		if err != nil {
			return err
		}
	}
	return wrong
}

// refreshVolumeLimits asks drivers for the node's volume limit again, at the nodeAllocatableUpdatePeriodSeconds of their CSIDriver.
// keepPlugins publishes a changed limit.
func (k *Kubelet) refreshVolumeLimits(ctx context.Context) {
	due := map[string]time.Time{}
	k.every(ctx, 10*time.Second, func() { // the shortest valid period
		for _, d := range k.csiDrivers.List() {
			now := time.Now()
			if now.Before(due[d.Name]) {
				continue
			}
			due[d.Name] = now.Add(republishEvery) // to notice when a period is set
			ask, cancel := context.WithTimeout(ctx, apiTimeout)
			driver, err := k.volumes.driverObject(ask, d.Name)
			if err == nil && driver.Spec.NodeAllocatableUpdatePeriodSeconds != nil {
				due[d.Name] = now.Add(time.Duration(min(*driver.Spec.NodeAllocatableUpdatePeriodSeconds, math.MaxInt32))*time.Second - time.Second)
				err = k.csiDrivers.Refresh(ask, d.Name)
			}
			cancel()
			if err != nil && ctx.Err() == nil {
				k.logger.Warn("refresh the volume limit of a CSI driver", zap.String("driver", d.Name), zap.Error(err))
			}
		}
	})
}
