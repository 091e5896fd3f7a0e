package quota

import (
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/kubernetes/podresources"
	"github.com/keelson-dev/keelson/internal/workload/unitquota"
)

const byStorageClass = ".storageclass.storage.k8s.io/"

// CountName is what one object of a kind counts for, whatever it is: count/deployments.apps, count/pods.
func CountName(k *kind.Kind) corev1.ResourceName {
	return corev1.ResourceName("count/" + k.GroupResource().String())
}

// Usage is what an object counts for at a time. A pod that has ended, or should have gone by now, counts as an object only.
func Usage(k *kind.Kind, obj kind.Instance, now time.Time) corev1.ResourceList {
	out := corev1.ResourceList{CountName(k): number(1)}
	switch obj := obj.(type) {
	case *corev1.Pod:
		if holds(obj, now) {
			podUsage(out, podresources.Requests(&obj.Spec), podresources.Limits(&obj.Spec))
		}
	case *unitquota.Unit:
		podUsage(out, obj.Requests, nil) // for the older names
		delete(out, corev1.ResourcePods)
		for name, q := range obj.Requests {
			out[corev1.DefaultResourceRequestsPrefix+name] = q.DeepCopy()
		}
	case *corev1.Service:
		serviceUsage(out, obj)
	case *corev1.PersistentVolumeClaim:
		claimUsage(out, obj)
	case *corev1.Secret, *corev1.ConfigMap, *corev1.ReplicationController, *corev1.ResourceQuota:
		out[corev1.ResourceName(k.Plural)] = number(1)
	}
	return out
}

// mayUse reports whether a resource is one that only some objects of obj's kind use, such as CPU or the storage of one class.
func mayUse(obj kind.Instance, name corev1.ResourceName) bool {
	switch obj.(type) {
	case *corev1.Pod:
		rest, requested := strings.CutPrefix(string(name), corev1.DefaultResourceRequestsPrefix)
		switch corev1.ResourceName(strings.TrimPrefix(rest, "limits.")) {
		case corev1.ResourceCPU, corev1.ResourceMemory, corev1.ResourceEphemeralStorage:
			return true
		}
		return strings.HasPrefix(rest, corev1.ResourceHugePagesPrefix) || requested && strings.Contains(rest, "/")
	case *corev1.PersistentVolumeClaim:
		return strings.Contains(string(name), byStorageClass)
	}
	return false
}

func number(n int64) resource.Quantity { return *resource.NewQuantity(n, resource.DecimalSI) }

// holds reports whether a pod takes more than its name.
func holds(p *corev1.Pod, now time.Time) bool {
	if p.Status.Phase == corev1.PodSucceeded || p.Status.Phase == corev1.PodFailed {
		return false
	}
	return p.DeletionTimestamp == nil || p.DeletionGracePeriodSeconds == nil ||
		!now.After(p.DeletionTimestamp.Add(time.Duration(*p.DeletionGracePeriodSeconds)*time.Second))
}

// podUsage adds what requests and limits count for. cpu and memory are older names of requests.cpu and requests.memory.
func podUsage(out, requests, limits corev1.ResourceList) {
	out[corev1.ResourcePods] = number(1)
	for name, q := range requests {
		q = q.DeepCopy() // it may be the pod's own
		switch {
		case name == corev1.ResourceCPU, name == corev1.ResourceMemory, name == corev1.ResourceEphemeralStorage,
			strings.HasPrefix(string(name), corev1.ResourceHugePagesPrefix):
			out[name] = q
		case !strings.Contains(string(name), "/"):
			continue // other resources of Kubernetes' own are not counted
		}
		out[corev1.DefaultResourceRequestsPrefix+name] = q
	}
	for _, name := range []corev1.ResourceName{corev1.ResourceCPU, corev1.ResourceMemory, corev1.ResourceEphemeralStorage} {
		if q, ok := limits[name]; ok {
			out["limits."+name] = q.DeepCopy()
		}
	}
}

func serviceUsage(out corev1.ResourceList, s *corev1.Service) {
	ports, balancers := 0, 0
	switch s.Spec.Type {
	case corev1.ServiceTypeNodePort:
		ports = len(s.Spec.Ports)
	case corev1.ServiceTypeLoadBalancer:
		balancers = 1
		all := s.Spec.AllocateLoadBalancerNodePorts == nil || *s.Spec.AllocateLoadBalancerNodePorts
		for _, p := range s.Spec.Ports {
			if all || p.NodePort != 0 {
				ports++
			}
		}
	}
	out[corev1.ResourceServices] = number(1)
	out[corev1.ResourceServicesNodePorts] = number(int64(ports))
	out[corev1.ResourceServicesLoadBalancers] = number(int64(balancers))
}

func claimUsage(out corev1.ResourceList, c *corev1.PersistentVolumeClaim) {
	class := c.Annotations[corev1.BetaStorageClassAnnotation]
	if class == "" && c.Spec.StorageClassName != nil {
		class = *c.Spec.StorageClassName
	}
	add := func(name corev1.ResourceName, q resource.Quantity) {
		out[name] = q
		if class != "" {
			out[corev1.ResourceName(class+byStorageClass)+name] = q
		}
	}
	add(corev1.ResourcePersistentVolumeClaims, number(1))
	if asked, ok := c.Spec.Resources.Requests[corev1.ResourceStorage]; ok {
		if given, ok := c.Status.AllocatedResources[corev1.ResourceStorage]; ok && given.Cmp(asked) > 0 {
			asked = given // it was larger, and still is on the disk
		}
		asked = asked.DeepCopy()
		asked.RoundUp(0)
		add(corev1.ResourceRequestsStorage, asked)
	}
}
