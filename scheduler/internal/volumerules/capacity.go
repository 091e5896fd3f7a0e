package volumerules

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
)

// HasCapacity reports whether a driver's CSIStorageCapacity objects have space for a volume that the node can reach. It returns true for a
// driver that does not publish its capacity.
func HasCapacity(
	driver *storagev1.CSIDriver, capacities []*storagev1.CSIStorageCapacity, class string, size *resource.Quantity, node *corev1.Node,
) bool {
	if driver == nil || driver.Spec.StorageCapacity == nil || !*driver.Spec.StorageCapacity {
		return true
	}
	return slices.ContainsFunc(capacities, func(c *storagev1.CSIStorageCapacity) bool {
		if c.StorageClassName != class || Largest(c).Cmp(*size) < 0 || c.NodeTopology == nil {
			return false
		}
		selector, err := metav1.LabelSelectorAsSelector(c.NodeTopology)
		return err == nil && selector.Matches(labels.Set(node.Labels))
	})
}

// Largest returns the size of the largest volume that can be provisioned, or zero if none can.
func Largest(c *storagev1.CSIStorageCapacity) *resource.Quantity {
	switch {
	case c.MaximumVolumeSize != nil:
		return c.MaximumVolumeSize
	case c.Capacity != nil:
		return c.Capacity
	}
	return &resource.Quantity{}
}
