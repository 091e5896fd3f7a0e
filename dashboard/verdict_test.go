package dashboard_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// stallTime is ample for the list of problems to have what makes no progress.
const stallTime = 6*time.Minute + 10*time.Second

func TestWorkloadsWithoutPodsEndHealthy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := start(t, keelson.Config{})
		const workload = `{apiVersion: apps/v1, kind: %s, metadata: {name: %[2]s, namespace: default},
 spec: {selector: {matchLabels: {app: %[2]s}}, template: {metadata: {labels: {app: %[2]s}}, spec: {containers: [{name: c, image: i}]}}}}`
		f.apply(fmt.Sprintf(workload, "Deployment", "web"))
		f.apply(fmt.Sprintf(workload, "StatefulSet", "db"))
		f.apply(`{apiVersion: batch/v1, kind: Job, metadata: {name: queued, namespace: default},
 spec: {template: {spec: {restartPolicy: Never, containers: [{name: c, image: i}]}}}}`)
		ann := logIn(t, f.ui, "admin-token")
		advance(4 * time.Minute)
		require.Contains(t, ann.text("?"), "Overview Healthy")
		advance(stallTime - 4*time.Minute)
		page := ann.text("?")
		require.Contains(t, page, "Overview 4 warnings")
		require.Contains(t, page, "0 of 1 pods are ready")
		require.Contains(t, page, "it cannot start: Unschedulable")

		advance(10 * time.Minute)
		current, ended, err := f.Problems(t.Context())
		require.NoError(t, err)
		require.Contains(t, fmt.Sprint(current), "Available=False")
		require.Empty(t, ended, "the deadline continues the problem")
		f.delete(kind.Deployment.Kind(), "web")
		f.delete(kind.StatefulSet.Kind(), "db")
		advance(20 * time.Second)
		require.Contains(t, ann.text("?"), "Overview Healthy")
	})
}

func TestALongGracePeriodIsNotStuck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := start(t, keelson.Config{})
		f.apply("{apiVersion: v1, kind: Namespace, metadata: {name: old}}\n---\n{apiVersion: v1, kind: Node, metadata: {name: a}}")
		advance(time.Second)
		f.apply(`{apiVersion: v1, kind: Pod, metadata: {name: slow, namespace: old, finalizers: [example.com/hold]},
 spec: {nodeName: a, terminationGracePeriodSeconds: 1200, containers: [{name: c, image: i}]}}`)
		require.NoError(t, client.For(f.Client(), kind.Namespace).Delete(t.Context(), "", "old"))
		ann := logIn(t, f.ui, "admin-token")
		advance(19 * time.Minute)
		require.NotContains(t, ann.text("?"), "DeletionStuck")
		advance(2 * time.Minute)
		require.Contains(t, ann.text("?"), "DeletionStuck Namespace old")
	})
}

func TestAStuckNamespaceEndsHealthy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := start(t, keelson.Config{})
		const held = `{apiVersion: v1, kind: ConfigMap, metadata: {name: held, namespace: old, finalizers: [%s]}}`
		f.apply("{apiVersion: v1, kind: Namespace, metadata: {name: old}}\n---\n" + fmt.Sprintf(held, "example.com/hold"))
		require.NoError(t, client.For(f.Client(), kind.Namespace).Delete(t.Context(), "", "old"))
		ann := logIn(t, f.ui, "admin-token")
		advance(stallTime)
		require.Regexp(t, `Overview 2 warnings .*ConfigMap .*example.com/hold.* Namespace .*example.com/hold`, ann.text("?"))
		f.apply(fmt.Sprintf(held, ""))
		advance(time.Minute)
		require.Contains(t, ann.text("?"), "Overview Healthy")
	})
}

func TestTheObjectsOfCRDsAreJudged(t *testing.T) {
	const crd = `{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: gears.example.com},
 spec: {group: example.com, scope: Namespaced, names: {kind: Gear, plural: gears}, versions: [{name: v1, served: true, storage: true,
  schema: {openAPIV3Schema: {type: object, description: %s, x-kubernetes-preserve-unknown-fields: true}}}]}}`
	synctest.Test(t, func(t *testing.T) {
		f := start(t, keelson.Config{})
		ann := logIn(t, f.ui, "admin-token")
		for range 2 { // a CRD can return
			for _, description := range []string{"first", "changed"} {
				f.apply(fmt.Sprintf(crd, description))
				advance(10 * time.Second)
			}
			f.apply(`{apiVersion: example.com/v1, kind: Gear, metadata: {name: g, namespace: default},
 status: {conditions: [{type: Ready, status: "False", reason: Jammed}]}}`)
			advance(time.Minute)
			require.Regexp(t, `Overview 1 warning .*ObjectUnhealthy Gear .*Jammed`, ann.text("?"))
			for _, k := range f.Kinds().Resources() {
				if k.Name == "CustomResourceDefinition" {
					require.NoError(t, client.For(f.Client(), kind.Untyped(k)).Delete(t.Context(), "", "gears.example.com"))
				}
			}
			advance(20 * time.Second)
			require.Contains(t, ann.text("?"), "Overview Healthy")
		}
	})
}
