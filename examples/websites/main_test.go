//go:build linux || darwin

package main

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// TestRun follows docs/pods.md: a Website created with the kubeconfig gets its processes.
func TestRun(t *testing.T) {
	t.Chdir(t.TempDir())
	ctx, stop := context.WithTimeout(t.Context(), 3*time.Minute)
	done := make(chan error, 1)
	go func() { done <- run(ctx, "127.0.0.1:0") }()
	defer func() {
		stop()
		require.NoError(t, <-done)
	}()

	var c *https.Client
	require.Eventually(t, func() bool {
		var err error
		c, err = https.FromKubeconfig("kubeconfig")
		return err == nil
	}, time.Minute, 10*time.Millisecond)
	defer func() { require.NoError(t, c.Close()) }()
	kinds, err := kind.NewSet(websites.Kind())
	require.NoError(t, err)
	_, err = client.Apply(ctx, c, kinds, []byte(shop))
	require.NoError(t, err)

	w, err := client.For(c, websites).Watch(ctx, client.InNamespace("default"), client.FromRevision(0))
	require.NoError(t, err)
	defer func() { require.NoError(t, w.Close()) }()
	for {
		e, err := w.Next(ctx)
		require.NoError(t, err)
		if f, ok := e.Object.(*Website); ok && f.Status.Ready == 3 {
			return
		}
	}
}
