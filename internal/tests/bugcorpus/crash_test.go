package bugcorpus

import (
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// crashBugs do not recover from an interruption between two steps of a reconcile.
func crashBugs() []bug {
	createOne := []step{set("create", DatabaseSpec{Replicas: 1})}
	createAndDelete := []step{set("create", DatabaseSpec{Replicas: 1}), deleteIt()}
	reconfigure := []step{set("create", DatabaseSpec{Replicas: 1, Config: "old"}), set("configure", DatabaseSpec{Replicas: 1, Config: "new"})}
	return []bug{{
		// Only an outdated StatefulSet shows that volumes must grow, and it is deleted first.
		name: "rabbitmq intermediate-state-1", report: "https://github.com/rabbitmq/cluster-operator/issues/782",
		sources: sources(owns(kind.StatefulSet), owns(volumes)), steps: resize(),
		reconcile: func(o *op) {
			o.requireCurrent()
			o.ensureVolumes()
			s, ok := live(o, kind.StatefulSet, o.name)
			outdated := ok && storageOf(s) < o.db.Spec.Storage
			if outdated {
				remove(o, kind.StatefulSet, o.name, client.IfUID(s.UID))
			} else if !ok {
				o.createSizedSet()
			}
			if outdated || o.fixed {
				for _, v := range listLive(o, volumes) {
					update(o, volumes, v, func(v *Volume) { v.Spec.Size = o.db.Spec.Storage })
				}
			}
		},
	}, {
		// The existence of the first of two Secrets stands for both.
		name: "cassandra intermediate-state-1", report: "https://k8ssandra.atlassian.net/browse/K8SSAND-1023",
		sources: sources(owns(kind.Secret)), steps: createOne,
		reconcile: func(o *op) {
			if _, ok := live(o, kind.Secret, "ca-keystore"); !ok || o.fixed {
				o.ensureSecret("ca-keystore")
				o.ensureSecret("keystore")
			}
		},
	}, {
		// A member is marked as starting before it is started, and only unmarked members are started.
		name: "cassandra intermediate-state-2", report: "https://github.com/tgoodwin/kamera/blob/main/artifact/table6/README.md",
		sources: sources(labeledVolumes()), steps: []step{set("create", DatabaseSpec{Replicas: 2})},
		reconcile: func(o *op) {
			o.ensureLabeledVolumes()
			for _, member := range listLive(o, volumes) {
				if member.Spec.State == "" || (o.fixed && member.Spec.State == "Starting") {
					member = update(o, volumes, member, func(v *Volume) { v.Spec.State = "Starting" })
					o.putBucket(member.Name, "started")
					update(o, volumes, member, func(v *Volume) { v.Spec.State = "Started" })
				}
			}
		},
	}, {
		// After the finalizer is removed the reconcile continues, and creates objects that the garbage collector has just deleted.
		name: "zookeeper indirect-1", report: "https://github.com/pravega/zookeeper-operator/issues/410",
		sources: sources(owns(kind.ConfigMap)), steps: recreate(DatabaseSpec{Config: "c"}),
		reconcile: func(o *op) {
			o.requireCurrent()
			if !o.deleting() {
				o.addFinalizer()
			} else if o.removeFinalizer(); o.fixed {
				return
			}
			if _, ok := live(o, kind.ConfigMap, o.name); !ok {
				create(o, kind.ConfigMap, o.name, func(c *corev1.ConfigMap) { o.own(c) })
			}
		},
	}, {
		// Pods are restarted when the ConfigMap is found to differ, which it no longer does after the first write.
		name: "restart after a change of configuration", report: "https://github.com/Orange-OpenSource/nifikop/issues/130",
		sources: sources(owns(kind.ConfigMap), owns(kind.StatefulSet)), steps: reconfigure,
		reconcile: func(o *op) {
			o.requireCurrent()
			config, ok := live(o, kind.ConfigMap, o.name)
			changed := !ok || config.Data["config"] != o.db.Spec.Config
			o.ensureConfig()
			ensure(o, kind.StatefulSet, o.name, func(s *appsv1.StatefulSet) {
				if changed || o.fixed || s.Spec.Selector == nil {
					s.Spec.Template.Annotations = map[string]string{"config": o.db.Spec.Config}
				}
				statefulSet(1)(s)
			})
		},
	}, {
		// The status records a change before the change is made.
		name: "status written before the work", report: "https://github.com/Orange-OpenSource/casskop/issues/370",
		steps: []step{set("create", DatabaseSpec{Replicas: 1}), set("scale up", DatabaseSpec{Replicas: 2})},
		reconcile: func(o *op) {
			if o.db.Status.Replicas == o.db.Spec.Replicas {
				return
			}
			record := func(s *DatabaseStatus) { s.Replicas = o.db.Spec.Replicas }
			if !o.fixed {
				o.status(record)
			}
			for i := range o.db.Spec.Replicas {
				o.putBucket(o.volumeName(i), "joined")
			}
			o.status(record)
		},
	}, {
		// Initialization runs only in the reconcile that adds the finalizer.
		name: "initialized once", report: "https://github.com/syntasso/kratix/issues/741",
		steps: createOne,
		reconcile: func(o *op) {
			isNew := len(o.db.Finalizers) == 0
			o.addFinalizer()
			if isNew || o.fixed {
				o.phase("Initialized")
			}
		},
	}, {
		// The finalizer is removed before the children that have no owner reference.
		name: "finalizer removed first", report: "https://github.com/kubernetes-sigs/kro/issues/1171",
		sources: sources(labeledVolumes()), steps: createAndDelete,
		reconcile: func(o *op) {
			if !o.deleting() {
				o.addFinalizer()
				o.ensureLabeledVolumes()
				return
			}
			if !o.fixed {
				o.removeFinalizer()
			}
			remove(o, volumes, o.volumeName(0))
			o.removeFinalizer()
		},
	}, {
		name: "finalizer added last", steps: createAndDelete,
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
			o.addFinalizer()
		},
	}, {
		name: "external create repeated", steps: createOne,
		reconcile: func(o *op) {
			o.requireCurrent()
			if o.db.Status.Phase == "" && (!o.fixed || o.countBuckets() == 0) {
				o.allocateBucket()
			}
			o.phase("Ready")
		},
	}, {
		name: "external delete not idempotent", steps: createAndDelete,
		reconcile: func(o *op) {
			o.requireCurrent()
			switch {
			case !o.deleting():
				o.addFinalizer()
				o.putBucket(o.name, "data")
				return
			case o.fixed:
				o.deleteBucket(o.name)
			default:
				o.deleteBucketStrictly(o.name)
			}
			o.removeFinalizer()
		},
	}, {
		name: "error logged and dropped", steps: reconfigure,
		reconcile: func(o *op) {
			if o.putBucket(o.name, o.db.Spec.Config); !o.fixed {
				o.err = nil
			}
		},
	}, {
		// A conflict is expected to be followed by an event, but ConfigMaps are not watched.
		name: "conflict ignored", steps: reconfigure,
		reconcile: func(o *op) {
			o.requireCurrent()
			fill := func(c *corev1.ConfigMap) { c.Data = map[string]string{"config": o.db.Spec.Config} }
			if config, ok := live(o, kind.ConfigMap, "shared"); ok {
				update(o, kind.ConfigMap, config, fill)
			} else {
				create(o, kind.ConfigMap, "shared", fill)
			}
			if !o.fixed && apierrors.IsConflict(o.err) {
				o.err = nil
			}
		},
	}}
}
