package main

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/tests/testport"
)

// startEtcd runs the etcd binary's server until the test ends, and returns the flag that names it.
func startEtcd(t *testing.T) string {
	address := testport.Reserve(t).String()
	ctx, cancel := context.WithCancel(context.WithoutCancel(t.Context()))
	exited := make(chan error, 1)
	go func() {
		exited <- runEtcd(ctx, []string{"--unsafe-no-fsync", "--listen-client-urls=http://" + address}, io.Discard)
	}()
	t.Cleanup(func() {
		cancel()
		require.NoError(t, <-exited)
	})
	require.Eventually(t, func() bool {
		conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", address)
		return err == nil && conn.Close() == nil
	}, time.Minute, 10*time.Millisecond)
	return "--etcd-servers=http://" + address
}

func TestRestart(t *testing.T) {
	if *reference != "" {
		t.Skip("each reference server has its own etcd")
	}
	const (
		configMaps = "/api/v1/namespaces/default/configmaps"
		things     = "/apis/example.com/v1/things"
		definition = `{"metadata": {"name": "things.example.com"}, "spec": {"group": "example.com", "scope": "Cluster", "names": {"kind": "Thing", "plural": "things"},
			"versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}}}]}}`
	)
	thing := func(name string, size int) []byte {
		return fmt.Appendf(nil, `{"apiVersion": "example.com/v1", "kind": "Thing", "metadata": {"name": %q}, "data": %q}`, name, strings.Repeat("a", size))
	}
	etcd := startEtcd(t)
	// The server of a subtest stops when the subtest ends.
	t.Run("first start", func(t *testing.T) {
		serve(t, etcd).check(t,
			step{Do: "POST /apis/apiextensions.k8s.io/v1/customresourcedefinitions", Body: []byte(definition)},
			step{Do: "GET " + things},
			step{Do: "POST " + things, Body: thing("large", 1400<<10)},
			step{Do: "POST " + things, Body: thing("larger", 1600<<10), Code: http.StatusRequestEntityTooLarge},
			step{Do: "POST " + configMaps, Body: []byte(`{"metadata": {"name": "a"}}`)})
	})
	t.Run("second start", func(t *testing.T) {
		serve(t, etcd).check(t, step{Do: "GET " + things + "/large"}, step{Do: "DELETE " + configMaps + "/a"})
	})
	t.Run("third start", func(t *testing.T) {
		serve(t, etcd).check(t, step{Do: "GET " + things + "/large"}, step{Do: "GET " + configMaps + "/a", Code: http.StatusNotFound})
	})
	for name, flags := range map[string][]string{
		"another prefix": {etcd, "--etcd-prefix=/other"}, "another etcd": {startEtcd(t)},
		"etcd is down": {"--etcd-servers=http://" + testport.Reserve(t).String()},
	} {
		t.Run(name, func(t *testing.T) { serve(t, flags...).check(t, step{Do: "GET " + things, Code: http.StatusNotFound}) })
	}
}
