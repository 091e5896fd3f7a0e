package bugcorpus

import (
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// loopBugs never converge.
func loopBugs() []bug {
	createOne := []step{set("create", DatabaseSpec{})}
	// label sets one label of the ConfigMap. With the bug it drops all others.
	label := func(key string, every time.Duration) func(*op) {
		return func(o *op) {
			o.result.RequeueAfter = every
			config, ok := live(o, kind.ConfigMap, "shared")
			if !ok {
				create(o, kind.ConfigMap, "shared", func(c *corev1.ConfigMap) { c.Labels = map[string]string{key: "yes"} })
				return
			}
			update(o, kind.ConfigMap, config, func(c *corev1.ConfigMap) {
				if !o.fixed {
					clear(c.Labels)
				}
				c.Labels[key] = "yes"
			})
		}
	}
	// replicas makes the two controllers want different sizes of one StatefulSet.
	replicas := func(n int) func(*op) {
		return func(o *op) {
			want := n
			if o.fixed {
				want = 2
			}
			ensure(o, kind.StatefulSet, o.name, statefulSet(want))
		}
	}
	return []bug{{
		name: "status changed by every reconcile", report: "https://github.com/crossplane/crossplane/issues/7221",
		steps: createOne,
		reconcile: func(o *op) {
			o.status(func(s *DatabaseStatus) {
				if !o.fixed || s.Checks == 0 {
					s.Checks++
				}
			})
		},
	}, {
		name: "two controllers fight", sources: sources(owns(kind.StatefulSet)), steps: createOne,
		reconcile: replicas(2), rival: replicas(3),
	}, {
		name: "two controllers fight slowly", steps: createOne,
		reconcile: label("first", 7*time.Second), rival: label("second", 11*time.Second),
	}}
}
