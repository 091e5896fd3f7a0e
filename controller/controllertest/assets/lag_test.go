package main

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/crd"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

const (
	registration = "apiVersion: admissionregistration.k8s.io/v1\nmetadata: {name: a}\n"
	secretRules  = `[{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [secrets]}]`
	absentHook   = `webhooks: [{name: a.example.com, sideEffects: None, admissionReviewVersions: [v1], rules: ` + secretRules + `,
  clientConfig: {service: {namespace: default, name: absent}}}]`
)

// TestAdmissionLags creates, and then deletes, something that makes every create of a Secret fail.
func TestAdmissionLags(t *testing.T) {
	for _, tt := range []struct {
		kind     *kind.Kind
		manifest string
		lag      time.Duration
	}{
		{kind.ValidatingWebhookConfiguration.Kind(), absentHook, webhookLagWrites * defaultWriteDelay},
		{kind.MutatingWebhookConfiguration.Kind(), absentHook, webhookLagWrites * defaultWriteDelay},
		{kind.ValidatingAdmissionPolicy.Kind(), `spec: {matchConstraints: {resourceRules: ` + secretRules + `}, validations: [{expression: "false"}]}
---
` + registration + `kind: ValidatingAdmissionPolicyBinding
spec: {policyName: a, validationActions: [Deny]}`, policyLag},
		{kind.MutatingAdmissionPolicy.Kind(), `spec: {matchConstraints: {resourceRules: ` + secretRules + `}, reinvocationPolicy: Never,
  mutations: [{patchType: JSONPatch, jsonPatch: {expression: '[JSONPatch{op: "remove", path: "/absent/field"}]'}}]}
---
` + registration + `kind: MutatingAdmissionPolicyBinding
spec: {policyName: a}`, policyLag},
	} {
		for setting, lag := range map[string]time.Duration{"": tt.lag, "0": 0} {
			t.Run(tt.kind.Name+"/"+setting, func(t *testing.T) {
				t.Setenv(writeDelayVariable, setting)
				synctest.Test(t, func(t *testing.T) {
					cluster := startWith(t, "")
					acceptedAfter := func(d time.Duration) bool {
						time.Sleep(d)
						secret := &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Namespace: "default", GenerateName: "s-"}}
						_, err := client.For(cluster.Client(), kind.Secret).Create(t.Context(), secret)
						return err == nil
					}
					manifest := registration + "kind: " + tt.kind.Name + "\n" + tt.manifest
					_, err := client.Apply(t.Context(), cluster.Client(), cluster.Kinds(), []byte(manifest))
					require.NoError(t, err)
					require.Equal(t, lag > 0, acceptedAfter(lag/2))
					require.False(t, acceptedAfter(lag/2))

					_, err = cluster.Client().Do(t.Context(), &client.Request{Verb: client.Delete, Kind: tt.kind, Name: "a"})
					require.NoError(t, err)
					require.Equal(t, lag == 0, acceptedAfter(lag/2))
					require.True(t, acceptedAfter(lag/2))
				})
			})
		}
	}
}

// TestCRDLags also shows that the lags of several CRDs do not add up.
func TestCRDLags(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := startWith(t, "")
		before := len(cluster.Kinds().All())
		groups := []string{"a.example.com", "b.example.com", "c.example.com"}
		for _, group := range groups {
			definition, err := crd.Type().Kind().DecodeJSON([]byte(`{"metadata": {"name": "things.`+group+`"}, "spec": {"group": "`+group+`",
				"scope": "Cluster", "names": {"kind": "Thing", "plural": "things"},
				"versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object"}}}]}}`), true)
			require.NoError(t, err)
			_, err = client.For(cluster.Client(), crd.Type()).Create(t.Context(), definition.(*crd.CustomResourceDefinition))
			require.NoError(t, err)
		}
		for _, want := range []int{0, len(groups)} {
			time.Sleep(crdLagWrites * defaultWriteDelay / 2)
			synctest.Wait()
			require.Len(t, cluster.Kinds().All(), before+want)
		}
	})
}
