package dashboard_test

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// crd defines a namespaced kind with any fields.
func crd(group, name string) string {
	return fmt.Sprintf(`{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: %[3]ss.%[1]s},
 spec: {group: %[1]s, scope: Namespaced, names: {kind: %[2]s, plural: %[3]ss}, versions: [{name: v1, served: true, storage: true,
 schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}]}}
---
`, group, name, strings.ToLower(name))
}

// badge returns the tone and the state that an object's page shows.
func (b *tab) badge(query string) string {
	b.t.Helper()
	return strings.Replace(links(b.source(query, http.StatusOK), `</h1>(?:<span class="badge ([^<]*))?`)[0], `">`, " ", 1)
}

func TestHealthOfCustomResources(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := start(t, keelson.Config{})
		ann := logIn(t, f.ui, "admin-token")
		const ready = `{type: Ready, status: "True"}`
		const allBusy = `replicas: 4, desiredReplicas: 3, updatedReplicas: 1, availableReplicas: 3, busyReplicas: 3`
		const cordoned = `replicas: 3, desiredReplicas: 3, updatedReplicas: 2, availableReplicas: 3`
		for i, c := range []struct{ status, want string }{
			{`{conditions: [{type: Ready, status: "True", observedGeneration: 2}]}`, "good Ready"},
			{`{conditions: [{type: Ready, status: "True", observedGeneration: 1}]}`, "warning Not reconciled"},
			{`{observedGeneration: 1, conditions: [` + ready + `]}`, "warning Not reconciled"},
			{`{observedGeneration: 2, conditions: [{type: Ready, status: "True", observedGeneration: 1}]}`, "warning Not reconciled"},
			{`{observedGeneration: 2, conditions: [` + ready + `, {type: Migrated, status: "True", observedGeneration: 1}]}`, "good Ready"},
			{`{conditions: [` + ready + `, {type: Synced, status: "False", reason: ReconcileError}]}`, "bad ReconcileError"},
			{`{conditions: [` + ready + `, {type: BackupDone, status: "False", reason: UploadFailed}]}`, "bad UploadFailed"},
			{`{conditions: [` + ready + `, {type: DatabaseReady, status: "False"}]}`, "bad DatabaseReady=False"},
			{`{conditions: [` + ready + `, {type: SyncError, status: "True"}]}`, "bad SyncError=True"},
			{`{conditions: [` + ready + `, {type: SyncError, status: "False", reason: NoErrors}]}`, "good Ready"},
			{`{conditions: [` + ready + `, {type: Progressing, status: "False", reason: AsExpected}]}`, "good Ready"},
			{`{replicas: 3, conditions: [` + ready + `]}`, "good Ready"},
			{`{replicas: 4, desiredReplicas: 3, conditions: [` + ready + `]}`, "warning Rolling out"},
			{`{replicas: 3, desiredReplicas: 3, updatedReplicas: 2, availableReplicas: 3, busyReplicas: 1, conditions: [` + ready + `]}`, "good Ready"},
			{`{` + allBusy + `, conditions: [` + ready + `, {type: Progressing, status: "True", reason: RollingOut}]}`, "warning Rolling out"},
			{`{` + allBusy + `, conditions: [` + ready + `, {type: Progressing, status: "True", reason: WaitingForBusyUnits}]}`, "good Ready"},
			{`{` + cordoned + `, conditions: [` + ready + `, {type: Progressing, status: "True", reason: RolloutComplete}]}`, "good Ready"},
			{`{phase: Running, fence: 7, ready: true, conditions: [` + ready + `]}`, "good Running"},
			{`{phase: Running, fence: 7, ready: true, conditions: [{type: Degraded, status: "True", reason: DiskFull}]}`, "bad DiskFull"},
			{`{phase: Waiting, conditions: [{type: Ready, status: "False", reason: BadImage}]}`, "bad BadImage"},
			{`{phase: Succeeded, fence: 7, conditions: [{type: Ready, status: "False"}]}`, "good Succeeded"},
			{`{phase: Waiting, reason: Suspended}`, "neutral Suspended"},
		} {
			object := fmt.Sprintf(`{apiVersion: example.com/v1, kind: Bucket, metadata: {name: b%d, namespace: default}`, i)
			f.apply(crd("example.com", "Bucket") + object + "}")
			f.apply(object + ", spec: {size: 7}, status: " + c.status + "}")
			require.Equal(t, c.want, ann.badge(fmt.Sprint("?kind=buckets.example.com&object=default/b", i)), c.status)
			unhealthy := ann.names("?kind=buckets.example.com&q=is:unhealthy")
			fine := strings.HasPrefix(c.want, "good") || strings.HasPrefix(c.want, "neutral")
			require.Equal(t, !fine, slices.Contains(unhealthy, fmt.Sprint("b", i)), c.status)
		}
		require.Contains(t, ann.text("?kind=buckets.example.com&object=default/b2"), "Spec size : 7 Status observedGeneration : 1")
	})
}

// setPodStatus stands in for the kubelet of all pods that are bound.
func (f *fixture) setPodStatus(change func(*corev1.Pod)) {
	advance(5 * time.Second)
	pods := client.For(f.Client(), kind.Pod)
	all, err := pods.List(f.t.Context())
	require.NoError(f.t, err)
	for _, pod := range all.Items {
		if pod.Spec.NodeName == "" {
			continue
		}
		_, err := pods.MutateStatus(f.t.Context(), pod.Namespace, pod.Name, func(p *corev1.Pod) error {
			change(p)
			return nil
		})
		require.NoError(f.t, err)
	}
	advance(5 * time.Second)
}

func running(p *corev1.Pod) {
	p.Status.Phase, p.Status.PodIP = corev1.PodRunning, "10.0.0.1"
	p.Status.PodIPs = []corev1.PodIP{{IP: p.Status.PodIP}}
	p.Status.Conditions = append(p.Status.Conditions, corev1.PodCondition{Type: corev1.PodReady, Status: corev1.ConditionTrue})
	p.Status.ContainerStatuses = []corev1.ContainerStatus{{Name: "web", Ready: true, State: corev1.ContainerState{Running: &corev1.ContainerStateRunning{}}}}
}

func TestBlockedRolloutAndItsService(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := start(t, keelson.Config{})
		service := func(name, spec string) string {
			return "\n---\n{apiVersion: v1, kind: Service, metadata: {name: " + name + ", namespace: default}, spec: {ports: [{port: 80}], " + spec + "}}"
		}
		f.apply(smallNode)
		advance(5 * time.Second) // until its not-ready taint is gone, so that the pod is bound at the first attempt
		f.apply(strings.Replace(largeDeployment, `"8"`, `"1500m"`, 1) +
			service("web", "selector: {app: web}") + service("typo", "selector: {app: wbe}") + service("manual", ""))
		f.setPodStatus(running)
		ann := logIn(t, f.ui, "admin-token")
		const deployment = "?kind=deployments.apps&object=default/web"
		require.Equal(t, "good Ready", ann.badge(deployment))
		require.Equal(t, []string{"typo"}, ann.names("?kind=services&q=is:unhealthy"))
		require.Equal(t, "warning No endpoints", ann.badge("?kind=services&object=default/typo"))
		require.Contains(t, ann.text("?view=search&q=is:unhealthy"), "Service typo default No endpoints")
		require.Contains(t, ann.text("?kind=nodes&object=small"), "Requested capacity cpu 1.5 of 2 memory 0 of 4.0 GiB")
		first := "?kind=pods&object=default/" + ann.names("?kind=pods")[0]
		require.Regexp(t, `Bound to small \d+s ago`, ann.text(first+"&tab=History"))

		f.apply(strings.Replace(largeDeployment, `"8"`, `"1"`, 1))
		advance(5 * time.Second)
		name := ann.names("?kind=pods&q=status:pend")[0]
		pod := "?kind=pods&object=default/" + name
		require.Equal(t, "warning Rolling out", ann.badge(deployment))
		require.Contains(t, ann.text("?"), "Rollouts Deployment web default Rolling out 1 of 1 updated, 1 to be replaced")
		require.Contains(t, ann.text(deployment), "Unhealthy dependents Pod "+name)
		require.Contains(t, links(ann.source(deployment, http.StatusOK), `href="([^"]*)"`), "?kind=pods&object="+url.QueryEscape("default/"+name))
		require.Equal(t, "warning Pending", ann.badge(pod))
		require.Contains(t, ann.text(pod), "cpu: requests 1; 0.5 of 2 free")
		require.Equal(t, 1, strings.Count(ann.text(pod), "No preemption victims"), ann.text(pod))

		f.apply(`{apiVersion: apps/v1, kind: Deployment, metadata: {name: web, namespace: default}, spec: {paused: true}}`)
		advance(time.Second)
		require.Contains(t, ann.text("?"), "Rollouts Deployment web default Paused")
	})
}

func TestCrashingPod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := start(t, keelson.Config{})
		f.apply(smallNode + `---
{apiVersion: v1, kind: Pod, metadata: {name: p, namespace: default},
 spec: {initContainers: [{name: migrate, image: i}], containers: [{name: main, image: i}]}}`)
		f.setPodStatus(func(p *corev1.Pod) {
			waiting := func(reason, message string) corev1.ContainerState {
				return corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: reason, Message: message}}
			}
			p.Status.ContainerStatuses = []corev1.ContainerStatus{{Name: "main", State: waiting("PodInitializing", "")}}
			p.Status.InitContainerStatuses = []corev1.ContainerStatus{{
				Name: "migrate", RestartCount: 2, State: waiting("CrashLoopBackOff", "back-off 40s restarting failed container"),
				LastTerminationState: corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{ExitCode: 3, Reason: "Error"}},
			}}
		})
		f.intercept.Store(new(func(w http.ResponseWriter, r *http.Request) bool {
			if !strings.HasSuffix(r.URL.Path, "/log") {
				return false
			}
			_, _ = fmt.Fprintf(w, "log of %s, previous=%s\n", r.FormValue("container"), r.FormValue("previous"))
			return true
		}))
		ann := logIn(t, f.ui, "admin-token")
		const pod = "?kind=pods&object=default/p"
		require.Regexp(t, `CrashLoop Pod p default .*exit code 3`, ann.text("?"))
		require.Contains(t, ann.text(pod), "CrashLoopBackOff Exit code 3. log of migrate, previous=true")
		require.NotContains(t, ann.text(pod), "back-off")
		require.NotContains(t, ann.text(pod), "nothing left to do")
		require.Contains(t, ann.text(pod+"&tab=Logs"), "log of migrate, previous=false")
		require.Contains(t, ann.text(pod+"&tab=Logs&container=main"), "log of main")
	})
}

func TestStuckAndMistypedNamespaces(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := start(t, keelson.Config{})
		ann := logIn(t, f.ui, "admin-token")
		for _, query := range []string{"?ns=shopp", "?ns=shopp&kind=pods", "?ns=shopp&view=search&q=a"} {
			require.Contains(t, visible(ann.source(query, http.StatusNotFound)), `The namespace "shopp" does not exist`)
		}
		f.grant(`{apiGroups: [""], resources: [pods], verbs: [list]}`)
		require.Contains(t, logIn(t, f.ui, "bob-token").text("?ns=default"), "Overview No workloads")

		f.apply(`{apiVersion: v1, kind: Namespace, metadata: {name: old}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: holder, namespace: old, finalizers: [example.com/cleanup]}, data: {a: b, c: d}}`)
		require.NoError(t, client.For(f.Client(), kind.Namespace).Delete(t.Context(), "", "old"))
		advance(10 * time.Second)
		const holder = "ConfigMap holder old Terminating Waiting for the finalizer example.com/cleanup."
		require.Contains(t, ann.text("?kind=namespaces&object=old"), "Waiting for these objects to be deleted "+holder)
		require.Contains(t, ann.text("?view=search&q=is:unhealthy"), holder)
		require.Contains(t, ann.text("?kind=configmaps&object=old/holder"), "Keys a, c")
		require.Regexp(t, `Deletion requested \d+s ago.* Created .* data : a : b`, ann.text("?kind=configmaps&object=old/holder&tab=History"))
	})
}

func TestHistoryShowsOnlyChangedLines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := start(t, keelson.Config{Without: keelson.Controllers})
		for _, text := range []string{`one\nb\nc\nd\ne\nf\nseven`, `first\nb\nc\nd\ne\nf\nlast`} {
			f.apply(`{apiVersion: v1, kind: ConfigMap, metadata: {name: c, namespace: default}, data: {file: "` + text + `"}}`)
		}
		page := logIn(t, f.ui, "admin-token").source("?kind=configmaps&object=default/c&tab=History", http.StatusOK)
		require.Equal(t, []string{"one", "seven"}, links(page, `<del>([^<]*)`))
		require.Equal(t, []string{"first", "last"}, links(page, `<ins>([^<]*)`))
	})
}

func TestAnnotationsOfAnEmbeddedSecretAreHidden(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := start(t, keelson.Config{})
		object := func(name, annotation, spec string) string {
			return `{apiVersion: example.com/v1, kind: Bundle, metadata: {name: ` + name + `, namespace: default,
 annotations: {kapp.k14s.io/original: ` + annotation + `}}, spec: ` + spec + `}`
		}
		f.apply(crd("example.com", "Bundle") + object("embeds", "swordfish", "{items: [{kind: Secret, stringData: {a: swordfish}}]}"))
		f.apply(object("refers", "harmless", "{from: {kind: Secret, name: db}}"))
		ann := logIn(t, f.ui, "admin-token")
		for _, tab := range []string{"Summary", "YAML", "History"} {
			require.NotContains(t, ann.source("?kind=bundles.example.com&object=default/embeds&tab="+tab, http.StatusOK), "sword")
			require.Contains(t, ann.text("?kind=bundles.example.com&object=default/refers&tab="+tab), "harmless")
		}
	})
}
