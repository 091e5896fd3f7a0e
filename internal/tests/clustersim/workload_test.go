package clustersim_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// appNamespace holds all namespaced objects of the workload, except quotas.
const appNamespace = "app"

// workload is an administrator who makes one random change after another, and keeps a ledger of them.
type workload struct {
	sim      *simulation
	rand     *rand.Rand
	burst    chan struct{} // asks for several changes in quick succession
	cancel   context.CancelFunc
	done     sync.WaitGroup
	blockers atomic.Int32 // number of stored objects that can deny requests

	// Owned by the workload's goroutine while it runs.
	ledger []*object
	writes int
}

func newWorkload(s *simulation) *workload {
	return &workload{sim: s, rand: rand.New(rand.NewPCG(s.seed, 2)), burst: make(chan struct{}, 1), cancel: func() {}}
}

func (w *workload) start() {
	w.create("v1", "Namespace", "", appNamespace, "")
	w.sim.eventually("the namespace gets its service account", startBound, func(ctx context.Context) error {
		_, err := client.For(w.sim.admin(), kind.ServiceAccount).Get(ctx, appNamespace, "default")
		return err
	})
	w.create("v1", "ConfigMap", appNamespace, "config", `data: {version: "0"}`)
	w.create("v1", "Secret", appNamespace, "secret", `stringData: {version: "0"}`)
	if len(w.existing(func(*object) bool { return true })) != 3 {
		w.sim.failf("a healthy cluster refused a write")
	}
	w.changeDeployment()
	w.changeStatefulSet()
	w.createPod()
	w.addBlocker()

	var ctx context.Context
	ctx, w.cancel = context.WithCancel(w.sim.ctx)
	w.done.Go(func() {
		for {
			changes := 1
			select {
			case <-ctx.Done():
				return
			case <-w.burst:
				changes = 5
			case <-time.After(upTo(w.rand, 6*time.Second)):
			}
			for ; changes > 0 && ctx.Err() == nil; changes-- {
				w.change()
				w.sim.pace(ctx, upTo(w.rand, 100*time.Millisecond))
			}
		}
	})
}

func (w *workload) stop() {
	w.cancel()
	w.done.Wait()
}

// hurry makes the next changes happen now.
func (w *workload) hurry() {
	select {
	case w.burst <- struct{}{}:
	default:
	}
}

func (w *workload) change() {
	pick(w.rand,
		w.changeDeployment, w.changeStatefulSet, w.changeDaemonSet, w.createJob, w.createPod, w.createPod, w.createService, w.changeConfig,
		w.changeCustomResources, w.changeCustomResources, w.deleteWorkload, w.deleteWorkload, w.deletePod,
		w.addBlocker, w.removeBlocker, w.toggleWebhook, w.addDeadAPIService, w.damageBuiltin, w.damageBuiltin,
	)()
}

// name returns a name that was not used before.
func (w *workload) name(prefix string) string { return fmt.Sprint(prefix, "-", w.writes) }

// any returns a random existing object of the given kinds, or nil.
func (w *workload) any(kinds ...string) *object {
	found := w.existing(func(o *object) bool { return slices.Contains(kinds, o.kind.Name) })
	if n := w.rand.Int(); len(found) > 0 {
		return found[n%len(found)]
	}
	return nil
}

// podSpec returns the spec of a pod that mounts the ConfigMap and the Secret. The arguments add fields to the container,
// its mounts and the spec.
func podSpec(container, mounts, spec string) string {
	return fmt.Sprintf(`{
  containers: [{name: main, %s, volumeMounts: [{name: config, mountPath: %s}, {name: secret, mountPath: %s}, %s]}],
  volumes: [{name: config, configMap: {name: config}}, {name: secret, secret: {secretName: secret}}], %s}`,
		container, configPath, secretPath, mounts, spec)
}

// maybeInit returns a spec's field with an init container, or nothing.
func (w *workload) maybeInit(image string) string {
	return pick(w.rand, "", fmt.Sprintf(`initContainers: [{name: init, image: %s, command: [sleep, "1"]}], `, image))
}

func (w *workload) changeDeployment() {
	if o := w.any("Deployment"); o != nil {
		w.update(o, pick(w.rand,
			fmt.Sprintf("spec: {replicas: %d}", w.rand.IntN(4)),
			fmt.Sprintf("spec: {template: {metadata: {annotations: {rollout: %q}}}}", w.name("rollout"))))
		return
	}
	name := w.name("web")
	const evictSoon = "tolerations: [{key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 1}]"
	w.create("apps/v1", "Deployment", appNamespace, name, fmt.Sprintf(
		"spec: {replicas: 2, selector: {matchLabels: {app: %s}}, template: {metadata: {labels: {app: %[1]s, tier: web}}, spec: %s}}",
		name, podSpec("image: web, livenessProbe: {exec: {command: [\"true\"]}}", "", w.maybeInit("web")+pick(w.rand, "", evictSoon))))
}

func (w *workload) changeStatefulSet() {
	if o := w.any("StatefulSet"); o != nil {
		w.update(o, pick(w.rand,
			fmt.Sprintf("spec: {replicas: %d}", w.rand.IntN(3)),
			fmt.Sprintf("spec: {template: {metadata: {annotations: {rollout: %q}}}}", w.name("rollout"))))
		return
	}
	name := w.name("db")
	w.create("apps/v1", "StatefulSet", appNamespace, name, fmt.Sprintf(`spec: {
  replicas: 1, selector: {matchLabels: {app: %s}}, template: {metadata: {labels: {app: %[1]s}}, spec: %s},
  volumeClaimTemplates: [{metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}}]}`,
		name, podSpec("image: db", "{name: data, mountPath: "+dataPath+"}", "")))
}

func (w *workload) changeDaemonSet() {
	if o := w.any("DaemonSet"); o != nil {
		w.update(o, fmt.Sprintf("spec: {template: {metadata: {annotations: {rollout: %q}}}}", w.name("rollout")))
		return
	}
	name := w.name("agent")
	w.create("apps/v1", "DaemonSet", appNamespace, name, fmt.Sprintf(
		"spec: {selector: {matchLabels: {app: %s}}, template: {metadata: {labels: {app: %[1]s}}, spec: %s}}", name, podSpec("image: agent", "", "")))
}

func (w *workload) createJob() {
	container := fmt.Sprintf(`image: %s, command: [sleep, "%d"]`, onceImage, w.rand.IntN(8))
	w.create("batch/v1", "Job", appNamespace, w.name("job"), fmt.Sprintf(
		"spec: {completions: %d, backoffLimit: 100, template: {spec: %s}}", 1+w.rand.IntN(2), podSpec(container, "", "restartPolicy: Never")))
}

// createPod creates a pod that must run only once. It tolerates all taints, so that nothing but the workload deletes it.
func (w *workload) createPod() {
	script := pick(w.rand, "exit 0", "sleep 2", "sleep 10; exit 1", "sleep 100000")
	w.create("v1", "Pod", appNamespace, w.name("once"), "spec: "+podSpec(
		fmt.Sprintf("image: %s, command: [sh, -c, %q]", onceImage, script), "", w.maybeInit(onceImage)+"restartPolicy: Never, tolerations: [{operator: Exists}]"))
}

func (w *workload) createService() {
	w.create("v1", "Service", appNamespace, w.name("service"), "spec: {selector: {tier: web}, ports: [{port: 80}]}")
}

func (w *workload) changeConfig() {
	w.update(w.any("ConfigMap"), fmt.Sprintf(`data: {version: "%d"}`, w.writes))
	w.update(w.any("Secret"), fmt.Sprintf(`stringData: {version: "%d"}`, w.writes))
}

// changeCustomResources creates a CRD with two versions, writes its objects in both, and changes the storage version.
func (w *workload) changeCustomResources() {
	versions := func(v1 bool) string {
		return fmt.Sprintf("versions: [{name: v1, storage: %t, %[3]s}, {name: v2, storage: %[2]t, %[3]s}]", v1, !v1,
			"served: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}")
	}
	crd := w.any("CustomResourceDefinition")
	switch choice := w.rand.IntN(4); {
	case crd == nil:
		w.create("apiextensions.k8s.io/v1", "CustomResourceDefinition", "", "widgets.sim.example", fmt.Sprintf(`spec: {
  group: sim.example, scope: Namespaced, names: {kind: Widget, plural: widgets}, %s,
  conversion: {strategy: Webhook, webhook: {conversionReviewVersions: [v1], clientConfig: %s}}}`, versions(true), w.sim.conversion.clientConfig()))
	case choice == 0:
		w.update(crd, "spec: {"+versions(w.rand.IntN(2) == 0)+"}")
	case choice == 1:
		w.update(w.any("Widget"), fmt.Sprintf("spec: {size: %d}", w.writes))
	default:
		w.create(pick(w.rand, "sim.example/v1", "sim.example/v2"), "Widget", appNamespace, w.name("widget"), "spec: {size: 0}")
	}
}

func (w *workload) deleteWorkload() {
	_ = w.delete(w.any("Deployment", "StatefulSet", "DaemonSet", "Job", "Pod", "Service"), // the ledger has the outcome
		pick(w.rand, metav1.DeletePropagationBackground, metav1.DeletePropagationForeground))
}

// deletePod deletes a pod that a controller has to replace.
func (w *workload) deletePod() {
	if set := w.any("StatefulSet"); set != nil {
		_ = w.delete(&object{kind: kind.Pod.Kind(), namespace: appNamespace, name: set.name + "-0"}, metav1.DeletePropagationBackground) // it may not exist
	}
}
