package operators

import (
	"cmp"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
)

// PoolSpec describes interchangeable pods with generated names.
type PoolSpec struct {
	Image    string `json:"image" pattern:"^\\S+$" rule:"self == oldSelf" message:"cannot be changed"`
	Replicas int32  `json:"replicas,omitempty" minimum:"0" maximum:"5"`
}

type Pool = resource[PoolSpec]

var pools = define[PoolSpec]("Pool")

const countsCachedPods = "surplus-pods-under-cache-lag"

func poolOperator() operator {
	return operator{name: "pool", kind: pools.Kind(), add: addPools, bugs: []bug{
		{countsCachedPods, "lag", "surplus", "workers-", "ray-project/kuberay/issues/715"},
	}}
}

func addPools(p process) error {
	return reconciler[PoolSpec]{process: p, kind: pools, sync: syncPool}.watch(controller.Owns(kind.Pod, pools))
}

func syncPool(o *op, p *Pool) error {
	pods, err := poolPods(o, p)
	if err != nil {
		return err
	}
	var kept, ready int32
	for _, pod := range pods {
		if !controller.OwnedBy(pod, p) || pod.DeletionTimestamp != nil {
			continue
		}
		if kept == p.Spec.Replicas || controller.PodEnded(pod) {
			if err := remove(o, kind.Pod, pod.Name); err != nil {
				return err
			}
			continue
		}
		kept++
		if _, ok := controller.PodReady(pod); ok {
			ready++
		}
	}
	for range p.Spec.Replicas - kept {
		pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: p.Namespace, GenerateName: o.name() + "-", Labels: o.selector("pool")}}
		mainContainer(&pod.Spec).Image = p.Spec.Image
		controller.SetOwner(p, pod, o.kind)
		if _, err := client.For(o.m.Client(), kind.Pod).Create(o.ctx, pod); err != nil {
			return err
		}
	}
	o.ready = ready == p.Spec.Replicas
	return nil
}

// poolPods returns the pods that may belong to the pool, oldest first.
func poolPods(o *op, p *Pool) (pods []*corev1.Pod, err error) {
	if o.has(countsCachedPods) {
		pods = controller.InformerFor(o.m, kind.Pod).InNamespace(p.Namespace)
	} else {
		pods, err = o.listPods(o.selector("pool"))
	}
	return slices.SortedFunc(slices.Values(pods), func(a, b *corev1.Pod) int {
		return cmp.Or(a.CreationTimestamp.Compare(b.CreationTimestamp.Time), cmp.Compare(a.Name, b.Name))
	}), err
}
