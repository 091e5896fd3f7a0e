package main

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
)

// TestLateHeartbeatsLoseNoNode uses the loss of a third node as its clock: the heartbeats of node-a have been missing for longer.
func TestLateHeartbeatsLoseNoNode(t *testing.T) {
	parallelWithPods(t)
	ctx := t.Context()
	d := &demo{dir: t.TempDir()}
	defer func() { require.NoError(t, d.tearDown()) }()
	_, err := d.start(ctx)
	require.NoError(t, err)
	d.nodes["node-a"].stop() // to the control plane, the same as a stall

	require.NoError(t, d.startNode(ctx, "node-c"))
	require.NoError(t, d.nodesReady(ctx, "node-c"))
	require.NoError(t, d.stopNode("node-c"))
	nodes := client.For(d.client, kind.Node)
	require.NoError(t, poll(ctx, func() (bool, error) {
		stopped, err := nodes.Get(ctx, "", "node-c")
		return err == nil && len(stopped.Spec.Taints) > 0, err
	}))
	stalled, err := nodes.Get(ctx, "", "node-a")
	require.NoError(t, err)
	require.True(t, controller.NodeReady(stalled), "node-a counts as lost, so its pods have left the Service")
}

func TestStoppingServerOutlastsALateProxy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var network memnet.Network
		listener, err := network.Listen("10.0.0.1:8080")
		require.NoError(t, err)
		dial := func() net.Conn {
			conn, err := network.Dial(t.Context(), "tcp", listener.Addr().String())
			require.NoError(t, err)
			t.Cleanup(func() { _ = conn.Close() })
			return conn
		}
		get := func(conn net.Conn, path string) {
			_, err := io.WriteString(conn, "GET "+path+" HTTP/1.1\r\nHost: web\r\n\r\n")
			require.NoError(t, err)
			resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
			require.NoError(t, err)
			require.NoError(t, resp.Body.Close())
			require.Equal(t, http.StatusOK, resp.StatusCode)
		}
		ctx, stop := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() { ended <- servePage(ctx, listener, "hello") }()
		stop()

		// The proxy has not learned of the stop, and keeps sending requests.
		for range 5 {
			time.Sleep(drain * 3 / 4)
			get(dial(), "/")
		}
		// It stalls between a dial and its request. Probes and idle connections do not hold up the server.
		late := dial()
		time.Sleep(drain * 3 / 4)
		get(dial(), "/ready")
		time.Sleep(drain / 2)
		_, err = network.Dial(t.Context(), "tcp", listener.Addr().String())
		require.Error(t, err)
		require.Empty(t, ended)
		get(late, "/")
		synctest.Wait()
		require.Len(t, ended, 1)
		require.NoError(t, <-ended)
	})
}
