package main

import (
	"bytes"
	"context"
	"io"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/tests/testport"
)

// TestThreeMembers follows docs/high-availability.md: what is written at one member is read at another after the
// first has stopped.
func TestThreeMembers(t *testing.T) {
	t.Chdir(t.TempDir())
	var secret bytes.Buffer
	require.NoError(t, run(t.Context(), []string{"-new-secret"}, &secret))
	require.NoError(t, os.WriteFile("secret", secret.Bytes(), 0o600))
	addresses := map[string]string{}
	var servers []string
	for _, name := range []string{"a", "b", "c"} {
		addresses[name] = testport.Reserve(t).String()
		servers = append(servers, "https://"+addresses[name])
	}

	stop, clients := map[string]func() error{}, map[string]*https.Client{}
	for name, address := range addresses {
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		args := []string{"-dir", name, "-listen", address, "-servers", strings.Join(servers, ",")}
		go func() { done <- run(ctx, args, io.Discard) }()
		stop[name] = sync.OnceValue(func() error { cancel(); return <-done })
		t.Cleanup(func() { require.NoError(t, stop[name]()) })
	}
	for name := range addresses {
		require.Eventually(t, func() bool {
			var err error
			clients[name], err = https.FromKubeconfig(name + "/kubeconfig")
			return err == nil
		}, 2*time.Minute, 10*time.Millisecond)
		t.Cleanup(func() { require.NoError(t, clients[name].Close()) })
	}

	cm := kind.ConfigMap.New()
	cm.Namespace, cm.Name = "default", "shared"
	created, err := client.For(clients["a"], kind.ConfigMap).Create(t.Context(), cm)
	require.NoError(t, err)
	require.NoError(t, stop["a"]())
	require.Eventually(t, func() bool { // requests can fail during a leader election
		got, err := client.For(clients["b"], kind.ConfigMap).Get(t.Context(), "default", "shared")
		return err == nil && got.UID == created.UID
	}, 2*time.Minute, 10*time.Millisecond)
}
