package main

import (
	"context"
	"net"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/authn/pki"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// TestThreeMembers follows docs/high-availability.md: what is written at one member is read at another after the
// first has stopped.
func TestThreeMembers(t *testing.T) {
	t.Chdir(t.TempDir())
	names := []string{"a", "b", "c"}
	issueCertificates(t, names)
	peers := freePeers(t, names)
	stop := map[string]func() error{}
	for _, name := range names {
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- run(ctx, name, peers, "127.0.0.1:0") }()
		stop[name] = sync.OnceValue(func() error { cancel(); return <-done })
		t.Cleanup(func() { require.NoError(t, stop[name]()) })
	}
	clients := map[string]*https.Client{}
	for _, name := range names {
		require.Eventually(t, func() bool {
			var err error
			clients[name], err = https.FromKubeconfig(name + ".kubeconfig")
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

// issueCertificates writes the files that "kvstore certs" writes.
func issueCertificates(t *testing.T, names []string) {
	require.NoError(t, os.Mkdir("certs", 0o700))
	dir, err := os.OpenRoot("certs")
	require.NoError(t, err)
	defer func() { require.NoError(t, dir.Close()) }()
	ca, err := pki.LoadOrNewCA(dir, "members")
	require.NoError(t, err)
	for _, name := range names {
		pair, err := ca.Issue(pki.Request{CommonName: name, Hosts: []string{name}, Client: true})
		require.NoError(t, err)
		require.NoError(t, pair.Save(dir, name))
	}
}

// freePeers returns a value for -peers. The address is one that other tests do not take ports from.
func freePeers(t *testing.T, names []string) string {
	var peers []string
	for _, name := range names {
		l, err := net.Listen("tcp", "127.0.0.77:0")
		if err != nil { // macOS has only 127.0.0.1
			l, err = net.Listen("tcp", "127.0.0.1:0")
		}
		require.NoError(t, err)
		defer func() { require.NoError(t, l.Close()) }()
		peers = append(peers, name+"="+l.Addr().String())
	}
	return strings.Join(peers, ",")
}
