package e2e_test

import (
	"context"
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// TestEndInOrder stops a cluster while somebody watches and a write is under way: the watch ends, and then the write is answered.
func TestEndInOrder(t *testing.T) {
	entered, release := make(chan struct{}), make(chan struct{})
	c, err := keelson.New(keelson.Config{
		Listen: "127.0.0.1:0", Without: keelson.Controllers | keelson.Scheduler,
		Admission: []admission.Plugin{{Name: "slow", Validate: func(_ context.Context, r *admission.Request) error {
			if r.Name == "slow" {
				close(entered)
				<-release
			}
			return nil
		}}},
	})
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- c.Run(ctx) }()
	config, err := c.Kubeconfig(t.Context())
	require.NoError(t, err)
	remote, err := https.New(https.Config{Server: config.Server, CAData: config.CAData, CertData: config.CertData, KeyData: config.KeyData})
	require.NoError(t, err)
	defer func() { require.NoError(t, remote.Close()) }()
	maps := client.For(remote, kind.ConfigMap)
	w, err := maps.Watch(t.Context(), client.InNamespace("nobody's"))
	require.NoError(t, err)
	defer func() { _ = w.Close() }()
	written := make(chan error, 1)
	go func() {
		m := kind.ConfigMap.New()
		m.Namespace, m.Name = "default", "slow"
		_, err := maps.Create(t.Context(), m)
		written <- err
	}()
	<-entered
	cancel()
	_, err = w.Next(t.Context())
	require.ErrorIs(t, err, io.EOF)
	close(release)
	require.NoError(t, <-written)
	require.NoError(t, <-done)
}
