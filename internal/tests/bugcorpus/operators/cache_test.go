package operators

import (
	"errors"
	"fmt"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
)

// CacheSpec describes a StatefulSet, and a ConfigMap that tells clients the IP address of each member.
type CacheSpec struct {
	Replicas         int32             `json:"replicas" minimum:"1" maximum:"5"`
	DisruptionBudget *DisruptionBudget `json:"disruptionBudget,omitempty"`
	ClientRole       bool              `json:"clientRole,omitempty"` // create a Role for clients that discover the members
}

type DisruptionBudget struct {
	MaxUnavailable *int32 `json:"maxUnavailable,omitempty" minimum:"0" maximum:"5"`
}

type Cache = resource[CacheSpec]

var caches = define[CacheSpec]("Cache")

const (
	oldPodIP    = "old-pod-ip-stays"
	longName    = "long-name"
	emptyBudget = "nil-in-optional-object"
)

func cacheOperator() operator {
	return operator{name: "cache", kind: caches.Kind(), add: addCaches, role: true, bugs: []bug{
		{oldPodIP, "pod-replaced", "state", "sessions-members", "chef-boneyard/habitat-operator/issues/22"},
		{longName, "name", "errors", "no more than", "redpanda-data/redpanda/issues/1011"},
		{emptyBudget, "edit", "panic", "nil pointer", "noobaa/noobaa-operator/issues/222"},
		{"role-lacks-watch", "foreground", "rbac", "poddisruptionbudgets", "humio/humio-operator/pull/916"},
		{"role-lacks-rare-update", "edit", "rbac", "poddisruptionbudgets", "open-feature/open-feature-operator/issues/717"},
		{"role-lacks-events", "foreground", "rbac", "events", "improbable-eng/etcd-cluster-operator/issues/62"},
		{"role-escalates", "edit", "rbac", "endpointslices", "IBM/ibm-common-service-operator/pull/2857"},
	}}
}

func addCaches(p process) error {
	recorder := p.m.Recorder("cache-operator")
	sync := func(o *op, c *Cache) error {
		if c.Status.ObservedGeneration != c.Generation {
			recorder.Event(c, corev1.EventTypeNormal, "Updating", "Applying generation %d", c.Generation)
		}
		return syncCache(o, c)
	}
	return reconciler[CacheSpec]{process: p, kind: caches, sync: sync}.watch(
		controller.Owns(kind.StatefulSet, caches),
		controller.Owns(kind.ConfigMap, caches),
		controller.Owns(kind.PodDisruptionBudget, caches),
		controller.Owns(kind.Role, caches),
		controller.Watches(kind.Pod, inNamespace[*corev1.Pod](p, caches)),
	)
}

func syncCache(o *op, c *Cache) error {
	if strings.Contains(c.Name, ".") {
		return reject("metadata.name must not contain a dot")
	}
	// The revision label of a StatefulSet's pods is up to 11 characters longer than its name.
	if len(c.Name) > 52 && !o.has(longName) {
		return reject("metadata.name must have at most 52 characters")
	}
	set, err := ensure(o, kind.StatefulSet, c.Name, func(s *appsv1.StatefulSet) {
		s.Spec.Replicas = new(c.Spec.Replicas)
		s.Spec.PodManagementPolicy = appsv1.ParallelPodManagement
		s.Spec.Selector = &metav1.LabelSelector{MatchLabels: o.selector("cache")}
		s.Spec.Template.Labels = labels.Merge(s.Spec.Template.Labels, o.selector("cache"))
		mainContainer(&s.Spec.Template.Spec).Image = "example.com/cache:1"
	})
	if err != nil {
		return err
	}
	o.ready = set.Status.ObservedGeneration == set.Generation && set.Status.ReadyReplicas == c.Spec.Replicas
	return errors.Join(syncMembers(o, c), syncBudget(o, c), syncClientRole(o, c))
}

func syncMembers(o *op, c *Cache) error {
	pods, err := o.listPods(o.selector("cache"))
	if err != nil {
		return err
	}
	addresses := map[string]string{}
	for _, pod := range pods {
		if controller.PodActive(pod) {
			addresses[pod.Name] = pod.Status.PodIP
		}
	}
	_, err = ensure(o, kind.ConfigMap, c.Name+"-members", func(m *corev1.ConfigMap) {
		known := m.Data
		m.Data = map[string]string{}
		for i := range c.Spec.Replicas {
			member := fmt.Sprintf("%s-%d", c.Name, i)
			m.Data[member] = addresses[member]
			if o.has(oldPodIP) && known[member] != "" {
				m.Data[member] = known[member]
			}
		}
	})
	return err
}

func syncBudget(o *op, c *Cache) error {
	budget := c.Spec.DisruptionBudget
	if budget == nil {
		return remove(o, kind.PodDisruptionBudget, c.Name)
	}
	unavailable := int32(1)
	if budget.MaxUnavailable != nil || o.has(emptyBudget) {
		unavailable = *budget.MaxUnavailable
	}
	_, err := ensure(o, kind.PodDisruptionBudget, c.Name, func(b *policyv1.PodDisruptionBudget) {
		b.Spec.Selector = &metav1.LabelSelector{MatchLabels: o.selector("cache")}
		b.Spec.MaxUnavailable = new(intstr.FromInt32(unavailable))
	})
	return err
}

func syncClientRole(o *op, c *Cache) error {
	if !c.Spec.ClientRole {
		return remove(o, kind.Role, c.Name)
	}
	_, err := ensure(o, kind.Role, c.Name, func(r *rbacv1.Role) {
		r.Rules = []rbacv1.PolicyRule{
			{APIGroups: []string{"discovery.k8s.io"}, Resources: []string{"endpointslices"}, Verbs: []string{"list"}},
		}
	})
	return err
}
