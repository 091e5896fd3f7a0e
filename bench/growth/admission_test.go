package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// The parts of the manifests of TestAdmission. Only a pod with the name of a policy or a webhook is rejected, or sent to the webhook.
const (
	admissionHead = "---\napiVersion: admissionregistration.k8s.io/v1\nmetadata: {name: n%[1]d}\n"
	podRules      = `[{apiGroups: [""], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [pods]}]`
	hasName       = `object.metadata.name == 'n%[1]d' && (oldObject == null || oldObject.metadata.name != '')`

	policy = admissionHead + `kind: ValidatingAdmissionPolicy
spec: {matchConstraints: {resourceRules: ` + podRules + `}, validations: [{expression: "!(` + hasName + `)"}]}
` + admissionHead + `kind: ValidatingAdmissionPolicyBinding
spec: {policyName: n%[1]d, validationActions: [Deny]}`

	// Its Service does not exist, so a call fails.
	webhooks = `webhooks: [{name: n%[1]d.example.com, admissionReviewVersions: [v1], sideEffects: None, rules: ` + podRules + `,
  clientConfig: {service: {namespace: default, name: none}}, matchConditions: [{name: name, expression: "` + hasName + `"}]}]`
)

// TestAdmission compares the writes of a pod under one trivial policy or match condition, and under 40.
func TestAdmission(t *testing.T) {
	for _, c := range []struct{ name, manifest string }{
		{name: "policies", manifest: policy},
		{name: "validating webhooks", manifest: admissionHead + "kind: ValidatingWebhookConfiguration\n" + webhooks},
		{name: "mutating webhooks", manifest: admissionHead + "kind: MutatingWebhookConfiguration\n" + webhooks},
	} {
		t.Run(c.name, func(t *testing.T) {
			one, many := admitting(t, c.manifest, 1), admitting(t, c.manifest, 40)
			for _, variables := range []int{0, 200} {
				create, update := writeCosts(t, one, variables)
				slowCreate, slowUpdate := writeCosts(t, many, variables)
				logRatio(t, fmt.Sprintf("a create with %d variables", variables), create, slowCreate)
				logRatio(t, fmt.Sprintf("an update with %d variables", variables), update, slowUpdate)
			}
		})
	}
}

// admitting starts a cluster in memory with n copies of a manifest.
func admitting(t *testing.T, manifest string, n int) client.Client {
	cluster, err := keelson.New(keelson.Config{Without: keelson.Controllers | keelson.Scheduler})
	require.NoError(t, err)
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- cluster.Run(ctx) }()
	t.Cleanup(func() {
		stop()
		require.NoError(t, <-ended)
	})
	require.NoError(t, cluster.Ready(ctx))

	c, text := cluster.Client(), "{apiVersion: v1, kind: ServiceAccount, metadata: {namespace: default, name: default}}"
	for i := range n {
		text += "\n" + fmt.Sprintf(manifest, i)
	}
	_, err = client.Apply(ctx, c, cluster.Kinds(), []byte(text))
	require.NoError(t, err)

	last := fmt.Sprint("n", n-1)
	_, err = client.For(c, kind.Pod).Create(ctx, &corev1.Pod{Namespace: "default", Name: last, Spec: container()})
	require.ErrorContains(t, err, last, "the last copy is in effect")
	return c
}

// writeCosts returns the CPU time to create and to update a pod with some environment variables.
func writeCosts(t *testing.T, c client.Client, variables int) (create, update time.Duration) {
	spec := container()
	for i := range variables {
		spec.Containers[0].Env = append(spec.Containers[0].Env, corev1.EnvVar{Name: fmt.Sprint("V", i), Value: "value"})
	}

	pods := client.For(c, kind.Pod)
	var pod *corev1.Pod
	var err error
	create = cpuTime(t, scaled(300), func() {
		pod, err = pods.Create(t.Context(), &corev1.Pod{Namespace: "default", Name: strings.ToLower(rand.Text()), Spec: spec})
		require.NoError(t, err)
	})
	update = cpuTime(t, scaled(300), func() {
		pod = pod.DeepCopy()
		pod.Labels = map[string]string{"version": pod.ResourceVersion}
		pod, err = pods.Update(t.Context(), pod)
		require.NoError(t, err)
	})
	return create, update
}
