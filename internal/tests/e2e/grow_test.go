package e2e_test

import (
	"archive/zip"
	"errors"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/plane/membership"
)

func invite(t *testing.T, cluster *keelson.Cluster) controlplane.JoinConfig {
	token, err := cluster.MemberToken(t.Context(), time.Hour)
	require.NoError(t, err)
	hash, err := cluster.CAHash(t.Context())
	require.NoError(t, err)
	return controlplane.JoinConfig{Servers: []string{cluster.URL()}, CAHash: hash, Token: token}
}

// runError returns the error of a cluster that must not start.
func runError(t *testing.T, cfg keelson.Config) error {
	cluster, err := keelson.New(cfg)
	if err != nil {
		return err
	}
	return cluster.Run(t.Context())
}

func TestReleasedControlPlaneGrows(t *testing.T) {
	archive, err := zip.OpenReader("testdata/released/87f42ab.zip")
	if errors.Is(err, fs.ErrNotExist) {
		t.Skip("testdata/released is not part of the module download: run this test in a git clone")
	}
	require.NoError(t, err)
	ctx, dir := t.Context(), t.TempDir()
	require.NoError(t, errors.Join(os.CopyFS(dir, archive), archive.Close()))
	cfg := releasedClusters(dir)["alone"][0]
	first, stopFirst := startStoppable(t, cfg)
	before, err := client.For(first.Client(), crews()).List(ctx)
	require.NoError(t, err)
	require.NotEmpty(t, before.Items)

	cfg.Join = invite(t, first)
	var last *keelson.Cluster
	for _, name := range []string{"b", "c"} {
		cfg.DataDir = filepath.Join(dir, name)
		last = start(t, cfg)
		require.NoError(t, last.Ready(ctx))
	}
	admin, err := first.Kubeconfig(ctx)
	require.NoError(t, err)
	stopFirst()
	remote, err := https.New(https.Config{Server: last.URL(), CAData: admin.CAData, CertData: admin.CertData, KeyData: admin.KeyData})
	require.NoError(t, err)
	defer func() { require.NoError(t, remote.Close()) }()
	require.Eventually(t, func() bool { // requests can fail during an election
		return client.IgnoreNotFound(client.For(remote, membership.Type()).Delete(ctx, "", "member-1")) == nil
	}, 2*time.Minute, 100*time.Millisecond)
	members, err := client.For(remote, membership.Type()).List(ctx)
	require.NoError(t, err)
	require.Len(t, members.Items, 2)
	after, err := client.For(remote, crews()).List(ctx)
	require.NoError(t, err)
	require.Equal(t, before.Items[0].UID, after.Items[0].UID)
}

func TestJoinKeepsTheNetwork(t *testing.T) {
	ctx := t.Context()
	cfg := keelson.Config{DataDir: t.TempDir(), Listen: "127.0.0.1:0", EmbeddedNetwork: true, Without: keelson.Scheduler, BuiltinControllers: []string{"certificate"}}
	first, stop := startStoppable(t, cfg)
	require.NoError(t, first.Ready(ctx))
	_, err := first.MemberToken(ctx, time.Hour)
	require.ErrorContains(t, err, "embedded network")
	stop()
	cfg.EmbeddedNetwork, cfg.ServiceRange = false, netip.MustParsePrefix("10.50.0.0/24")
	first = start(t, cfg)

	cfg.DataDir, cfg.Join = t.TempDir(), invite(t, first)
	wrong := cfg
	wrong.EmbeddedNetwork = true
	require.ErrorContains(t, runError(t, wrong), "embedded network")
	wrong = cfg
	wrong.Join.Token, err = first.JoinToken(ctx, time.Hour)
	require.NoError(t, err)
	require.ErrorContains(t, runError(t, wrong), "cannot add a control plane")
	cfg.ServiceRange = netip.MustParsePrefix("10.60.0.0/24")
	require.ErrorContains(t, runError(t, cfg), "the cluster's is 10.50.0.0/24")

	cfg.ServiceRange = netip.Prefix{}
	service, err := client.For(start(t, cfg).Client(), kind.Service).Get(ctx, "default", "kubernetes")
	require.NoError(t, err)
	require.Equal(t, "10.50.0.1", service.Spec.ClusterIP)
}
