package policy_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// writesUnder returns a create and an update of a Deployment with 200 variables, as dry runs, under so many trivial policies.
func writesUnder(t testing.TB, policies int) map[string]func() {
	p := start(t)
	d := kind.Deployment.Copy(p.apply(deployment("stored", "1")).Object.(*appsv1.Deployment))
	for i := range 200 {
		c := &d.Spec.Template.Spec.Containers[0]
		c.Env = append(c.Env, corev1.EnvVar{Name: fmt.Sprint("V", i), Value: "value"})
	}
	deployments := client.For(p.client, kind.Deployment)
	d, err := deployments.Update(t.Context(), d)
	require.NoError(t, err)

	for i := range policies {
		p.apply(fmt.Sprintf(head+`ValidatingAdmissionPolicy
metadata: {name: p%[1]d}
spec:
  matchConstraints: {resourceRules: [{apiGroups: [apps], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [deployments]}]}
  validations: [{expression: "object.metadata.name != 'n%[1]d' && (oldObject == null || oldObject.metadata.name != '')"}]
---
`+head+`ValidatingAdmissionPolicyBinding
metadata: {name: b%[1]d}
spec: {policyName: p%[1]d`+deny+`}`, i))
	}

	create := func(name string) error {
		_, err := deployments.Create(t.Context(), &appsv1.Deployment{Name: name, Namespace: d.Namespace, Spec: d.Spec}, client.DryRun())
		return err
	}
	require.ErrorContains(t, create(fmt.Sprint("n", policies-1)), "denied request")
	return map[string]func(){
		"create": func() { require.NoError(t, create("new")) },
		"update": func() {
			changed := kind.Deployment.Copy(d)
			changed.Spec.Paused = true
			_, err := deployments.Update(t.Context(), changed, client.DryRun())
			require.NoError(t, err)
		},
	}
}

func TestPoliciesShareTheConvertedObject(t *testing.T) {
	one, many := writesUnder(t, 1), writesUnder(t, 40)
	for name := range one {
		require.Less(t, testing.AllocsPerRun(20, many[name]), 3*testing.AllocsPerRun(20, one[name]), name)
	}
}

func BenchmarkPolicies(b *testing.B) {
	for _, policies := range []int{1, 40} {
		writes := writesUnder(b, policies)
		for _, name := range []string{"create", "update"} {
			b.Run(fmt.Sprintf("%s/%d", name, policies), func(b *testing.B) {
				b.ReportAllocs()
				for b.Loop() {
					writes[name]()
				}
			})
		}
	}
}
