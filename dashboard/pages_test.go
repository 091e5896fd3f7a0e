package dashboard_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/dashboard"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
	"github.com/keelson-dev/keelson/scheduler"
)

const smallNode = `{apiVersion: v1, kind: Node, metadata: {name: small},
 status: {allocatable: {cpu: "2", memory: 4Gi, pods: "10"}, conditions: [{type: Ready, status: "True"}]}}
`

const largeDeployment = `{apiVersion: apps/v1, kind: Deployment, metadata: {name: web, namespace: default}, spec: {selector: {matchLabels: {app: web}},
 template: {metadata: {labels: {app: web}}, spec: {containers: [{name: web, image: web, resources: {requests: {cpu: "8"}}}]}}}}`

func TestStuckDeployment(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := start(t, keelson.Config{})
		f.apply(smallNode + "---\n" + largeDeployment)
		advance(5 * time.Second)
		f.intercept.Store(new(func(w http.ResponseWriter, r *http.Request) bool {
			const node = `{"metadata":{"name":"small"},"usage":{"cpu":"500000000n","memory":"3145728Ki"}}`
			switch path, ok := strings.CutPrefix(r.URL.Path, "/apis/metrics.k8s.io/v1beta1/"); {
			case !ok:
				return false
			case path == "nodes":
				fmt.Fprint(w, `{"items":[`+node+`]}`)
			case path == "nodes/small":
				fmt.Fprint(w, node)
			default:
				fmt.Fprint(w, `{"containers":[{"usage":{"cpu":"5m","memory":"1Mi"}},{"usage":{"cpu":"7m","memory":"2Mi"}}]}`)
			}
			return true
		}))
		ann := logIn(t, f.ui, "admin-token")
		name := ann.names("?kind=pods")[0]
		pod, deployment := "?kind=pods&object=default/"+name, "?kind=deployments.apps&object=default/web"

		overview := ann.text("?")
		for _, want := range []string{
			"Pods 1 0 healthy", "CPU 25% 0.50 of 2 cores", "Memory 75% 3.0 of 4.0 GiB", "Control plane API server Ready",
			"Pod " + name + " FailedScheduling",
		} {
			require.Contains(t, overview, want)
		}
		require.Contains(t, ann.text("?kind=nodes&object=small"), "CPU 0.500 cores Memory 3072.0 MiB")
		require.Contains(t, ann.text(pod), "CPU 0.012 cores Memory 3.0 MiB")
		require.Regexp(t, `Why it is not scheduled .* Node Verdict small .*Insufficient cpu`, ann.text(pod))
		require.Regexp(t, `Why it is in this state deployment .* replicaset ReplicaSet web-`, ann.text(deployment))
		require.Contains(t, ann.text(pod+"&tab=Events"), "FailedScheduling")
		require.Contains(t, ann.text(pod+"&tab=YAML"), "image : web")
		require.Contains(t, ann.text(pod+"&tab=Logs"), "No log")
		for _, query := range []string{pod, deployment} {
			require.Regexp(t, `Deployment web .*ReplicaSet web-\w+ 0/1 ready Pod `+name+` (Pending|Unschedulable)$`, ann.text(query+"&tab=Owners"))
		}

		f.apply(`{apiVersion: apps/v1, kind: Deployment, metadata: {name: web, namespace: default}, spec: {replicas: 3}}`, client.ManagedBy("scaler"))
		require.Regexp(t, `Updated by scaler [^A-Z]* spec.replicas 1 3 .*Created by`, ann.text(deployment+"&tab=History"))

		advance(12 * time.Minute)
		require.Contains(t, ann.text("?"), "ObjectUnhealthy Deployment web default for ")

		require.Contains(t, ann.text("?kind=namespaces&object=default&tab=History"), "Created")

		f.apply(`{apiVersion: v1, kind: ConfigMap, metadata: {name: held, namespace: default, finalizers: [example.com/backup]}}`)
		f.delete(kind.ConfigMap.Kind(), "held")
		require.Contains(t, ann.text("?kind=configmaps&object=default/held"), "until these finalizers are removed: example.com/backup")
		f.apply(`{apiVersion: v1, kind: ConfigMap, metadata: {name: held, namespace: default, finalizers: null}}`)
		require.Contains(t, ann.text("?kind=configmaps&object=default/held&tab=History"), "Deleted")
	})
}

func (f *fixture) delete(k *kind.Kind, name string) {
	_, err := f.Client().Do(f.t.Context(), &client.Request{Verb: client.Delete, Kind: k, Namespace: "default", Name: name})
	require.NoError(f.t, err)
}

func TestEveryKind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := start(t, keelson.Config{})
		f.apply(smallNode + "---\n" + largeDeployment + `
---
{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: oddities.example.com}, spec: {group: example.com, scope: Namespaced,
 names: {kind: Oddity, plural: oddities}, versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}]}}
---
{apiVersion: example.com/v1, kind: Oddity, metadata: {name: a, namespace: default}, status: {conditions: [7, {type: Ready, status: "False", reason: Jammed, message: 5}]}, count: x, spec: 1}
---
{apiVersion: example.com/v1, kind: Oddity, metadata: {name: b, namespace: default}, status: fine, type: {}, involvedObject: 3}`)
		advance(5 * time.Second)
		ann := logIn(t, f.ui, "admin-token")
		require.Contains(t, ann.text("?view=search&q=is:unhealthy"), "Oddity a default Jammed")
		require.Equal(t, []string{"a", "b"}, ann.names("?kind=oddities.example.com"))
		_, all, _ := strings.Cut(ann.source("?view=kinds", http.StatusOK), "<main")
		lists := links(all, `<a href="([^"]*)"`)
		require.Greater(t, len(lists), 50)
		for _, list := range lists {
			if objects := links(ann.source(list, http.StatusOK), `<a class="name" href="([^"]*)"`); len(objects) > 0 {
				require.NotContains(t, ann.source(objects[0], http.StatusOK), `data-key="note"`, objects[0])
			}
		}
	})
}

func TestOwnerCycle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := start(t, keelson.Config{Without: keelson.Controllers})
		f.apply("{apiVersion: v1, kind: ConfigMap, metadata: {name: a, namespace: default}}\n---\n{apiVersion: v1, kind: ConfigMap, metadata: {name: b, namespace: default}}")
		for dependent, name := range map[string]string{"a": "b", "b": "a"} {
			owner, err := client.For(f.Client(), kind.ConfigMap).Get(t.Context(), "default", name)
			require.NoError(t, err)
			f.apply(fmt.Sprintf(`{apiVersion: v1, kind: ConfigMap, metadata: {name: %s, namespace: default, ownerReferences: [
 {apiVersion: v1, kind: ConfigMap, name: %s, uid: %s}, {apiVersion: v1, kind: Secret, name: gone, uid: other}]}}`, dependent, name, owner.UID))
		}
		require.Regexp(t, `Secret gone Deleted ConfigMap a ConfigMap b$`, logIn(t, f.ui, "admin-token").text("?kind=configmaps&object=default/a&tab=Owners"))
	})
}

func TestOwnKindsOnly(t *testing.T) {
	type spec struct {
		CPUs    int64  `json:"cpus"`
		Machine string `json:"machine,omitempty"`
	}
	type object = kind.Object[spec, struct{}]
	cpus := func(o *object) corev1.ResourceList {
		return corev1.ResourceList{corev1.ResourceCPU: *resource.NewQuantity(o.Spec.CPUs, resource.DecimalSI)}
	}
	synctest.Test(t, func(t *testing.T) {
		machines := kind.Must(kind.Define[spec, struct{}]("vms.example.com/v1", "Machine")).ClusterScoped()
		vms := kind.Must(kind.Define[spec, struct{}]("vms.example.com/v1", "VM")).With(kind.Strategy{
			Columns: []kind.Column{{Name: "State", Cell: func(kind.Instance, time.Time) any { return "Pending" }}},
			Handlers: map[string]kind.Handler{"log": {Get: func(context.Context, kind.Call) (io.ReadCloser, error) {
				return io.NopCloser(strings.NewReader(strings.Repeat("old line\n", 300_000) + "\x1b[31m<b>booting</b>\x1b[0m\n")), nil
			}}},
		})
		cp, err := controlplane.New(controlplane.Config{
			Listener: memnet.Listen("127.0.0.1:6443"), Tokens: tokens(), Kinds: []*kind.Kind{machines.Kind(), vms.Kind()},
			Scheduler: scheduler.Config{Workload: scheduler.Place(vms, machines,
				func(o *object) *corev1.Pod {
					return &corev1.Pod{ObjectMeta: o.ObjectMeta, Spec: corev1.PodSpec{Containers: []corev1.Container{{Resources: corev1.ResourceRequirements{Requests: cpus(o)}}}}}
				},
				func(o *object) *corev1.Node {
					return &corev1.Node{ObjectMeta: o.ObjectMeta, Status: corev1.NodeStatus{Allocatable: cpus(o)}}
				},
				func(context.Context, client.Client, *object, string) error { return nil })},
		})
		require.NoError(t, err)
		run(t, cp)
		_, err = client.Apply(t.Context(), cp.Client(), cp.Kinds(), []byte(`{apiVersion: vms.example.com/v1, kind: Machine, metadata: {name: m1}, spec: {cpus: 2}}
---
{apiVersion: vms.example.com/v1, kind: VM, metadata: {name: big, namespace: default}, spec: {cpus: 8}}`))
		require.NoError(t, err)
		synctest.Wait()

		ann := logIn(t, http.StripPrefix("/ui", dashboard.New(cp)), "admin-token")
		require.Regexp(t, `Machines 1 VMs 1 0 healthy .*VM big FailedScheduling`, ann.text("?"))
		require.NotContains(t, ann.source("?", http.StatusOK), "Pods")
		vm := "?kind=vms.vms.example.com&object=default/big"
		require.Contains(t, ann.text(vm), "Machine Verdict m1 Insufficient cpu")
		log := ann.text(vm + "&tab=Logs")
		require.Contains(t, log, "old line <b>booting</b> Up to")
		require.Equal(t, 999, strings.Count(log, "old line"))
	})
}

func TestUnavailableAPIServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := start(t, keelson.Config{Without: keelson.Controllers})
		ann := logIn(t, f.ui, "admin-token")
		for _, fail := range []func(http.ResponseWriter, *http.Request){
			func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusBadGateway) },
			func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() },
			func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
			func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, `{"rows":[`) },
		} {
			for _, prefix := range []string{"/", "/api/v1/namespaces"} {
				f.intercept.Store(new(func(w http.ResponseWriter, r *http.Request) bool {
					if strings.HasPrefix(r.URL.Path, prefix) {
						fail(w, r)
					}
					return strings.HasPrefix(r.URL.Path, prefix)
				}))
				require.Contains(t, ann.source("?kind=namespaces", http.StatusServiceUnavailable), "The API server is unavailable")
			}
			require.Contains(t, ann.text("?"), "The API server is unavailable for Namespaces")
			f.intercept.Store(nil)
			require.Contains(t, ann.names("?kind=namespaces"), "default")
		}
	})
}

func TestLargeTable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := start(t, keelson.Config{Without: keelson.Controllers})
		for i := range 1010 {
			_, err := client.For(f.Client(), kind.ConfigMap).Create(t.Context(), &corev1.ConfigMap{
				ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: fmt.Sprint("item-", i), Labels: map[string]string{"rest": fmt.Sprint(i % 100)}},
			})
			require.NoError(t, err)
		}
		var lists atomic.Int32
		f.intercept.Store(new(func(_ http.ResponseWriter, r *http.Request) bool {
			if q := r.URL.Query(); strings.HasSuffix(r.URL.Path, "/configmaps") && !q.Has("limit") && !q.Has("watch") {
				lists.Add(1)
			}
			return false
		}))
		f.grant(`{apiGroups: [""], resources: [configmaps], verbs: [list, watch]}`)
		bob := logIn(t, f.ui, "bob-token")
		const table = "?kind=configmaps&ns=default"
		require.Contains(t, bob.text(table+"&q=item&page=2"), "51–100 of 1,010 Previous Next")
		require.Equal(t, []string{"item-1009", "item-1008"}, bob.names(table + "&q=ITEM&sort=-Name")[:2])
		require.Len(t, bob.names(table+"&q=item&page=999"), 10)
		require.Equal(t, []string{"item-1007", "item-107"}, bob.names(table+"&q=rest%3D7+item-1"))
		require.Equal(t, []string{"item-7"}, bob.names(table+"&q=name:%22item-7%22"))

		advance(time.Minute)
		f.delete(kind.ConfigMap.Kind(), "item-107")
		f.apply(`{apiVersion: v1, kind: ConfigMap, metadata: {name: item-1, namespace: default}, data: {a: b}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: item-1new, namespace: default, labels: {rest: "7"}}}`)
		require.Equal(t, []string{"item-1007", "item-1new"}, bob.names(table+"&q=rest%3D7+item-1"))
		require.Equal(t, "item-1new", bob.names(table + "&sort=Age")[0])
		require.Contains(t, bob.text(table+"&q=item-+data:1"), "item-1 1 60s")
		require.EqualValues(t, 1, lists.Load(), "later pages only watch")
		advance(5 * time.Minute)
		bob.text(table)
		require.EqualValues(t, 2, lists.Load(), "the table has expired")

		f.grant(`{apiGroups: [""], resources: [configmaps], verbs: [list]}`)
		f.delete(kind.ConfigMap.Kind(), "item-1007")
		require.Equal(t, []string{"item-1new"}, bob.names(table+"&q=rest%3D7+item-1"))
		f.grant(`{apiGroups: [""], resources: [configmaps], verbs: [watch]}`)
		require.NotContains(t, bob.source(table, http.StatusForbidden), "item-")
	})
}
