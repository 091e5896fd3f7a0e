package bugcorpus

import (
	"strconv"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
)

// staleBugs act on a cache that is behind.
func staleBugs() []bug {
	return []bug{{
		// The cleanup of a deleted Database selects volumes by its name, and so those of its successor.
		name: "zookeeper stale-state-1", report: "https://github.com/pravega/zookeeper-operator/issues/312",
		sources: sources(labeledVolumes()), steps: recreate(DatabaseSpec{Replicas: 1}),
		reconcile: func(o *op) {
			if !o.deleting() {
				o.addFinalizer()
				o.ensureLabeledVolumes()
				return
			}
			for _, v := range listLive(o, volumes) {
				if v.Labels["database"] == o.name && (!o.fixed || v.Labels["uid"] == string(o.db.UID)) {
					remove(o, volumes, v.Name, client.IfUID(v.UID))
				}
			}
			o.removeFinalizer()
		},
	}, {
		// Volumes beyond the replica count are deleted, although the count may be an old one.
		name: "zookeeper stale-state-2", report: "https://github.com/pravega/zookeeper-operator/issues/314",
		sources: sources(owns(volumes)), steps: scaleDownAndUp(),
		reconcile: func(o *op) {
			o.ensureVolumes()
			for _, v := range listLive(o, volumes) {
				if v.Spec.Ordinal >= o.db.Spec.Replicas {
					if o.fixed {
						o.requireCurrent()
					}
					remove(o, volumes, v.Name, client.IfUID(v.UID))
				}
			}
		},
	}, {
		// The finalizer deletes the StatefulSet by name, whoever owns it.
		name: "rabbitmq stale-state-1", report: "https://github.com/rabbitmq/cluster-operator/issues/648",
		sources: sources(owns(kind.StatefulSet)), steps: recreate(DatabaseSpec{Replicas: 1}),
		reconcile: func(o *op) {
			if !o.deleting() {
				o.addFinalizer()
				ensure(o, kind.StatefulSet, o.name, statefulSet(o.db.Spec.Replicas))
				return
			}
			if s, ok := live(o, kind.StatefulSet, o.name); ok && (!o.fixed || controller.OwnedBy(s, o.db)) {
				remove(o, kind.StatefulSet, o.name, client.IfUID(s.UID))
			}
			o.removeFinalizer()
		},
	}, {
		// A resize replaces the StatefulSet. A stale view of it causes the replacement to be deleted too.
		name: "rabbitmq stale-state-2", report: "https://github.com/rabbitmq/cluster-operator/issues/653",
		sources: sources(owns(kind.StatefulSet)), steps: resize(),
		reconcile: func(o *op) {
			switch s, ok := cached(o, kind.StatefulSet, o.name); {
			case !ok:
				o.createSizedSet()
			case storageOf(s) < o.db.Spec.Storage && o.fixed:
				remove(o, kind.StatefulSet, o.name, client.IfUID(s.UID))
			case storageOf(s) < o.db.Spec.Storage:
				remove(o, kind.StatefulSet, o.name)
			}
		},
	}, {
		// The cleanup deletes cached volumes without a UID precondition, and so also new volumes with the same names.
		name: "cassandra stale-state-1", report: "https://github.com/k8ssandra/cass-operator/issues/118",
		sources: sources(labeledVolumes()), steps: recreate(DatabaseSpec{Replicas: 1}),
		reconcile: func(o *op) {
			if !o.deleting() {
				o.addFinalizer()
				o.ensureLabeledVolumes()
				return
			}
			mine := func(v *Volume) bool { return v.Labels["uid"] == string(o.db.UID) }
			for _, v := range controller.InformerFor(o.m, volumes).List() {
				if mine(v) && o.fixed {
					remove(o, volumes, v.Name, client.IfUID(v.UID))
				} else if mine(v) {
					remove(o, volumes, v.Name)
				}
			}
			for _, v := range listLive(o, volumes) {
				if mine(v) {
					return // its event triggers another reconcile
				}
			}
			o.removeFinalizer()
		},
	}, {
		// Turning TLS off deletes the certificate, even when it has been turned on again since.
		name: "feature turned off and on", report: "https://github.com/yugabyte/yugabyte-operator/issues/35",
		sources: sources(owns(kind.Secret)),
		steps:   []step{set("create", DatabaseSpec{TLS: true}), set("turn TLS off", DatabaseSpec{}), set("turn TLS on", DatabaseSpec{TLS: true})},
		reconcile: func(o *op) {
			if o.db.Spec.TLS {
				o.ensureSecret("tls")
			} else if s, ok := live(o, kind.Secret, "tls"); ok {
				if o.fixed {
					o.requireCurrent()
				}
				remove(o, kind.Secret, "tls", client.IfUID(s.UID))
			}
		},
	}, {
		// Objects with generated names are counted in a cache that does not have the last ones yet.
		name: "limit counted in the cache", report: "https://github.com/kubernetes-sigs/karpenter/issues/2915",
		sources: sources(owns(kind.ConfigMap)), steps: []step{set("create", DatabaseSpec{Replicas: 1}), set("scale up", DatabaseSpec{Replicas: 2})},
		reconcile: func(o *op) {
			have := controller.InformerFor(o.m, kind.ConfigMap).InNamespace(namespace)
			if o.fixed {
				have = listLive(o, kind.ConfigMap)
			}
			for range o.db.Spec.Replicas - len(have) {
				create(o, kind.ConfigMap, "", func(c *corev1.ConfigMap) {
					c.GenerateName = o.name + "-"
					o.own(c)
				})
			}
		},
	}, {
		// The status reports that an object exists, so the cache is assumed to have it.
		name: "nil object from the cache", report: "https://jira.percona.com/browse/K8SPSMDB-434",
		sources: sources(owns(kind.StatefulSet)), steps: []step{set("create", DatabaseSpec{Replicas: 2})},
		reconcile: func(o *op) {
			ensure(o, kind.StatefulSet, o.name, statefulSet(o.db.Spec.Replicas))
			if s, ok := cached(o, kind.StatefulSet, o.name); ok || (!o.fixed && o.db.Status.Phase == "Created") {
				replicas := int(*s.Spec.Replicas)
				o.status(func(status *DatabaseStatus) { status.Replicas = replicas })
			}
			o.phase("Created")
		},
	}, {
		// The finalizer is added by an update without a resourceVersion, which the API server rejects.
		name:  "update without a version",
		steps: []step{set("create", DatabaseSpec{Config: "old"}), set("configure", DatabaseSpec{Config: "new"})},
		reconcile: func(o *op) {
			if !o.fixed {
				o.db = databases.Copy(o.db)
				o.db.ResourceVersion = ""
			}
			o.addFinalizer()
		},
	}}
}

func scaleDownAndUp() []step {
	return []step{set("create", DatabaseSpec{Replicas: 2}), set("scale down", DatabaseSpec{Replicas: 1}), set("scale up", DatabaseSpec{Replicas: 2})}
}

func resize() []step {
	return []step{set("create", DatabaseSpec{Replicas: 1, Storage: 10}), set("resize", DatabaseSpec{Replicas: 1, Storage: 15})}
}

// ensureVolumes creates the missing volumes of a Database.
func (o *op) ensureVolumes() {
	for i := range o.db.Spec.Replicas {
		if _, ok := cached(o, volumes, o.volumeName(i)); !ok {
			o.requireCurrent()
			ensure(o, volumes, o.volumeName(i), func(v *Volume) { v.Spec.Ordinal, v.Spec.Size = i, o.db.Spec.Storage })
		}
	}
}

// createSizedSet creates a StatefulSet whose storage size, like a claim template, is never updated.
func (o *op) createSizedSet() {
	o.requireCurrent()
	ensure(o, kind.StatefulSet, o.name, func(s *appsv1.StatefulSet) {
		statefulSet(o.db.Spec.Replicas)(s)
		s.Annotations = map[string]string{"storage": strconv.Itoa(o.db.Spec.Storage)}
	})
}

func storageOf(s *appsv1.StatefulSet) int {
	size, _ := strconv.Atoi(s.Annotations["storage"]) // zero causes it to be replaced
	return size
}
