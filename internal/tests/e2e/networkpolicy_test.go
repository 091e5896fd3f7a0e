package e2e_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

// listingEnforcer admits pods while it runs with a client that can list what a real one needs.
type listingEnforcer struct {
	listed   atomic.Bool
	admitted atomic.Int32
}

func (e *listingEnforcer) Run(ctx context.Context, c client.Client, _ string) error {
	_, pods := client.For(c, kind.Pod).List(ctx)
	_, namespaces := client.For(c, kind.Namespace).List(ctx)
	_, policies := client.For(c, kind.NetworkPolicy).List(ctx)
	e.listed.Store(errors.Join(pods, namespaces, policies) == nil)
	<-ctx.Done()
	return nil
}

func (e *listingEnforcer) Admit(context.Context, *corev1.Pod) error {
	e.admitted.Add(1)
	return nil
}

func TestNetworkPolicyWiring(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fake := func() *runtimetest.Runtime { return runtimetest.New(runtimetest.Config{}) }
		enforcer := &listingEnforcer{}
		cluster := start(t, keelson.Config{Nodes: []keelson.NodeConfig{{Name: "closed", Runtime: fake(), NetworkPolicy: enforcer}, {Name: "open", Runtime: fake()}}})
		_, err := client.Apply(t.Context(), cluster.Client(), cluster.Kinds(),
			[]byte(`{apiVersion: v1, kind: Pod, metadata: {name: web}, spec: {nodeName: closed, containers: [{name: c, image: i}]}}`))
		require.NoError(t, err)
		time.Sleep(time.Minute)
		require.True(t, enforcer.listed.Load())
		require.EqualValues(t, 1, enforcer.admitted.Load())

		policy := kind.NetworkPolicy.New()
		policy.Namespace, policy.Name = "default", "deny"
		response, err := cluster.Client().Do(t.Context(), client.For(cluster.Client(), kind.NetworkPolicy).CreateRequest(policy))
		require.NoError(t, err)
		require.Equal(t, []string{"this policy is not enforced on node open, unless a network plugin does it: set NodeConfig.NetworkPolicy"}, response.Warnings)

		node := authn.User{Name: "system:node:open", Groups: []string{authn.GroupNodes}}
		_, err = client.For(cluster.ClientFor(node), kind.Secret).List(t.Context())
		require.True(t, apierrors.IsForbidden(err), "%v", err)
		_, err = client.For(start(t, keelson.Config{}).ClientFor(node), kind.Pod).List(t.Context())
		require.True(t, apierrors.IsForbidden(err), "without NetworkPolicy a node sees its own pods only: %v", err)
	})
}

func TestNoPolicyWarningWithAnEnforcingPlugin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := start(t, keelson.Config{Nodes: []keelson.NodeConfig{{Name: "n", Runtime: runtimetest.New(runtimetest.Config{})}}})
		time.Sleep(time.Minute)
		for reason, warnings := range map[string]int{"CalicoIsUp": 0, "CiliumIsUp": 0, "CalicoIsDown": 1, "FlannelIsUp": 1} {
			_, err := client.For(cluster.Client(), kind.Node).MutateStatus(t.Context(), "", "n", func(n *corev1.Node) error {
				n.Status.Conditions = []corev1.NodeCondition{
					{Type: corev1.NodeNetworkUnavailable, Status: corev1.ConditionFalse, Reason: reason},
				}
				return nil
			})
			require.NoError(t, err)
			time.Sleep(time.Minute)

			policy := kind.NetworkPolicy.New()
			policy.Namespace, policy.GenerateName = "default", "deny-"
			response, err := cluster.Client().Do(t.Context(), client.For(cluster.Client(), kind.NetworkPolicy).CreateRequest(policy))
			require.NoError(t, err)
			require.Len(t, response.Warnings, warnings, reason)
		}
	})
}

func TestProcessPodsCannotBeIsolated(t *testing.T) {
	_, err := keelson.New(keelson.Config{Nodes: []keelson.NodeConfig{{Name: "n", NetworkPolicy: &listingEnforcer{}}}})
	require.ErrorContains(t, err, "NetworkPolicy: pods of the process runtime")
}
