package bugcorpus

import (
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// missedBugs depend on seeing every state, or on remembering one.
func missedBugs() []bug {
	return []bug{{
		// The volume of a removed member is deleted only while the replica count is low. After that it is reused, and unusable.
		name: "zookeeper unobserved-state-1", report: "https://github.com/pravega/zookeeper-operator/issues/513",
		sources: sources(labeledVolumes()), steps: scaleDownAndUp(),
		reconcile: func(o *op) {
			o.requireCurrent()
			o.ensureLabeledVolumes()
			for _, v := range listLive(o, volumes) {
				switch surplus, removed := v.Spec.Ordinal >= o.db.Spec.Replicas, v.Spec.State == "Removed"; {
				case surplus && !removed:
					update(o, volumes, v, func(v *Volume) { v.Spec.State = "Removed" })
				case removed && (surplus || o.fixed):
					remove(o, volumes, v.Name, client.IfUID(v.UID))
				}
			}
		},
	}, {
		// Scaling down is rejected, so the result depends on whether the peak was seen.
		name: "rabbitmq unobserved-state-1", report: "https://github.com/rabbitmq/cluster-operator/issues/758",
		sources: sources(owns(kind.StatefulSet)),
		steps:   []step{set("create", DatabaseSpec{Replicas: 1}), set("scale up", DatabaseSpec{Replicas: 3}), set("scale down", DatabaseSpec{Replicas: 2})},
		reconcile: func(o *op) {
			if s, ok := cached(o, kind.StatefulSet, o.name); !ok || o.fixed || int(*s.Spec.Replicas) < o.db.Spec.Replicas {
				ensure(o, kind.StatefulSet, o.name, statefulSet(o.db.Spec.Replicas))
			}
		},
	}, {
		// Cleanup happens when a deletion is noticed, without a finalizer.
		name: "cleanup on the delete event", report: "https://github.com/instaclustr/cassandra-operator/issues/398",
		steps: []step{set("create", DatabaseSpec{}), deleteIt()},
		reconcile: func(o *op) {
			o.requireCurrent()
			if o.deleting() {
				o.deleteBucket(o.name)
				o.removeFinalizer()
				return
			}
			if o.fixed {
				o.addFinalizer()
			}
			o.putBucket(o.name, "data")
		},
		gone: func(o *op) {
			if !o.fixed {
				o.deleteBucket(o.name)
			}
		},
	}, {
		// Work that is done is remembered by name, so a successor of the same name is assumed to be done.
		name: "namesake taken for done", steps: recreate(DatabaseSpec{}),
		reconcile: func(o *op) {
			key := o.name
			if o.fixed {
				key = string(o.db.UID)
			}
			if o.memory[key] == "" {
				if o.phase("Ready"); o.err == nil {
					o.memory[key] = "done"
				}
			}
		},
		gone: func(o *op) { delete(o.memory, o.name) },
	}, {
		// Only memory knows the previous ConfigMap, which must be deleted.
		name:    "state in memory",
		sources: sources(owns(kind.ConfigMap)), steps: []step{set("create", DatabaseSpec{Config: "old"}), set("configure", DatabaseSpec{Config: "new"})},
		reconcile: func(o *op) {
			o.requireCurrent()
			name := o.db.Spec.Config
			ensure(o, kind.ConfigMap, name, func(*corev1.ConfigMap) {})
			for _, c := range listLive(o, kind.ConfigMap) {
				if c.Name != name && (o.fixed || c.Name == o.memory[o.name]) {
					remove(o, kind.ConfigMap, c.Name)
				}
			}
			if o.err == nil {
				o.memory[o.name] = name
			}
		},
	}, {
		name: "children not watched", fixedOnly: sources(owns(kind.ConfigMap)), steps: []step{set("create", DatabaseSpec{Config: "c"})},
		reconcile: func(o *op) {
			if _, ok := live(o, kind.ConfigMap, o.name); !ok {
				create(o, kind.ConfigMap, o.name, func(c *corev1.ConfigMap) { o.own(c) })
			}
		},
	}, {
		// Children are written only when the spec is new, so a change to them stays.
		name:    "drift not repaired",
		sources: sources(owns(kind.ConfigMap)), steps: []step{set("create", DatabaseSpec{Config: "old"}), set("configure", DatabaseSpec{Config: "new"})},
		reconcile: func(o *op) {
			o.requireCurrent()
			if _, ok := live(o, kind.ConfigMap, o.name); !ok || o.fixed || o.db.Status.Phase != o.db.Spec.Config {
				o.ensureConfig()
				o.phase(o.db.Spec.Config)
			}
		},
	}}
}
