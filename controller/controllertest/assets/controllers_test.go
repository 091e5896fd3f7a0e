package main

import (
	"context"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

const web = `
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: web, image: web}]}`

// TestCluster checks that a Deployment becomes available, on nodes that are never considered lost.
func TestCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := startWith(t, "cluster")
		_, err := client.Apply(t.Context(), cluster.Client(), cluster.Kinds(), []byte(web))
		require.NoError(t, err)
		nodes := func() []*corev1.Node {
			<-time.After(10 * time.Minute)
			page, err := client.For(cluster.Client(), kind.Node).List(t.Context())
			require.NoError(t, err)
			return page.Items
		}
		before := nodes()
		require.Len(t, before, 2)
		d, err := client.For(cluster.Client(), kind.Deployment).Get(t.Context(), "default", "web")
		require.NoError(t, err)
		require.EqualValues(t, 1, d.Status.AvailableReplicas)
		require.Equal(t, before, nodes(), "nobody has written them")

		pods, err := client.For(cluster.Client(), kind.Pod).List(t.Context())
		require.NoError(t, err)
		into := cluster.Client().(client.Streamer)
		logs, err := into.Logs(t.Context(), "default", pods.Items[0].Name, corev1.PodLogOptions{})
		require.NoError(t, err)
		text, err := io.ReadAll(logs)
		require.NoError(t, err)
		require.Empty(t, text, "it runs in silence")
		err = into.Exec(t.Context(), "default", pods.Items[0].Name, corev1.PodExecOptions{Command: []string{"ls"}}, client.Streams{})
		require.ErrorContains(t, err, "cannot run commands")
	})
}

// startWith runs the cluster of kube-apiserver until the test ends, with a value of controllersVariable and additional flags.
func startWith(t *testing.T, controllers string, flags ...string) *keelson.Cluster {
	s, err := parseAPIServer(append([]string{"--authorization-mode=RBAC", "--disable-admission-plugins=ServiceAccount"}, flags...), io.Discard)
	require.NoError(t, err)
	cfg, err := s.config(io.Discard)
	require.NoError(t, err)
	require.NoError(t, addControllers(controllers, cfg, nil))
	cluster, err := keelson.New(*cfg)
	require.NoError(t, err)
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- cluster.Run(ctx) }()
	t.Cleanup(func() {
		stop()
		require.NoError(t, <-done)
	})
	require.NoError(t, cluster.Ready(ctx))
	return cluster
}
