package webhook_test

import (
	"net/http"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	admissionv1 "k8s.io/api/admission/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

func TestPatchOperations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := start(t)
		p.hooks("Mutating", "m", "m failurePolicy: Ignore, reinvocationPolicy: IfNeeded")
		for operation, want := range map[string]string{
			`{"op": "add", "path": "/nope", "value": 1}`:            "",
			`{"op": "add", "path": "/immutable"}`:                   "",
			`{"op": "test", "path": "/nope", "value": null}`:        "",
			`{"op": "copy", "from": "/nope", "path": "/immutable"}`: "",
			`{"op": "bad", "path": "/a"}`:                           "Unexpected kind: bad",
			`{"op": "remove"}`:                                      "remove operation failed to decode path",
		} {
			calls := 0
			p.respond("m", func(_ *admissionv1.AdmissionRequest, a *admissionv1.AdmissionResponse) {
				calls++
				patch(a, "["+operation+`, {"op": "add", "path": "/data/by", "value": "m"}]`)
			})
			cm, _, err := p.create("one", func(r *client.Request) { r.DryRun = true })
			require.Equal(t, 1, calls, "a webhook is not reinvoked after its own patch")
			if want != "" {
				require.ErrorContains(t, err, want)
				require.True(t, apierrors.IsInternalError(err), err)
				continue
			}
			require.NoError(t, err, operation)
			require.Equal(t, "m", cm.Data["by"], operation)
		}
	})
}

func TestConditionFailsInSecondRound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := start(t)
		p.respond("m", func(_ *admissionv1.AdmissionRequest, a *admissionv1.AdmissionResponse) {
			patch(a, `[{"op": "move", "from": "/data/by", "path": "/data/other"}]`)
		})
		p.hooks("Mutating", "m", `m matchConditions: [{name: c, expression: "object.data.by == ''"}]`)
		_, _, err := p.create("one")
		require.ErrorContains(t, err, "no such key: by")
	})
}

func TestDeleteCollectionWarns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := start(t)
		for _, name := range []string{"one", "two"} {
			_, _, err := p.create(name)
			require.NoError(t, err)
		}
		p.respond("v", func(_ *admissionv1.AdmissionRequest, a *admissionv1.AdmissionResponse) {
			a.Warnings = []string{"careful"}
		})
		p.hooks("Validating", "v", "v")
		resp, err := p.client.Do(t.Context(), &client.Request{Verb: client.DeleteCollection, Kind: kind.ConfigMap.Kind(), Namespace: "shop"})
		require.NoError(t, err)
		require.Equal(t, []string{"careful"}, resp.Warnings)
	})
}

func TestPatchOfAnotherVersionIsNotPruned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := start(t)
		const schema = "schema: {openAPIV3Schema: {type: object, properties: {color: {type: string}}}}"
		p.apply(`{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: things.example.com}, spec: {group: example.com, scope: Cluster,
			names: {kind: Thing, plural: things}, versions: [{name: v1, served: true, storage: true, ` + schema + `}, {name: v2, served: true, storage: false, ` + schema + `}]}}`)
		synctest.Wait()
		p.respond("m", func(_ *admissionv1.AdmissionRequest, a *admissionv1.AdmissionResponse) {
			patch(a, `[{"op": "add", "path": "/color", "value": null}]`)
		})
		p.hooks("Mutating", "m", `m rules: [{apiGroups: [example.com], apiVersions: [v1], resources: [things], operations: ["*"]}]`)
		w := p.send(http.MethodPatch, "/apis/example.com/v2/things/a?fieldManager=m", `{apiVersion: example.com/v2, kind: Thing, metadata: {name: a}}`)
		require.Equal(t, http.StatusUnprocessableEntity, w.Code, w.Body)
		require.Contains(t, w.Body.String(), "color in body must be of type string")
	})
}
