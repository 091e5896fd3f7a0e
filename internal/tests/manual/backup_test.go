package manual_test

import (
	"context"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/store"
)

// TestBackupAndRestore follows docs/backup.md. After the original directory is lost, the old kubeconfig reads a Secret
// from the restored cluster, and no file of that cluster has the Secret in plain text.
func TestBackupAndRestore(t *testing.T) {
	member := func(name string) *keelson.MemberConfig {
		return &keelson.MemberConfig{Name: name, Peers: []store.Peer{{Name: name, Addr: "127.0.0.1:0"}}}
	}
	for name, c := range map[string]struct{ before, after keelson.Config }{
		"embedded network": {keelson.Config{EmbeddedNetwork: true}, keelson.Config{EmbeddedNetwork: true}},
		"Service range":    {keelson.Config{ServiceRange: netip.MustParsePrefix("10.33.0.0/20")}, keelson.Config{}},
		"member":           {keelson.Config{Member: member("a")}, keelson.Config{Member: member("d")}},
		"member to single": {keelson.Config{Member: member("a")}, keelson.Config{}},
	} {
		t.Run(name, func(t *testing.T) {
			const value = "correct horse battery staple"
			ctx, dir := t.Context(), t.TempDir()
			c.before.DataDir, c.before.Listen = filepath.Join(dir, "original"), "127.0.0.1:0"
			c.after.DataDir, c.after.Listen = filepath.Join(dir, "restored"), "127.0.0.1:0"
			saved := filepath.Join(dir, "backup")

			var admin https.Kubeconfig
			var ranges []string
			serviceRanges := func(cluster *keelson.Cluster) []string {
				cidr, err := client.For(cluster.Client(), kind.ServiceCIDR).Get(ctx, "", "kubernetes")
				require.NoError(t, err)
				return cidr.Spec.CIDRs
			}
			withCluster(t, c.before, func(cluster *keelson.Cluster) {
				secret := kind.Secret.New()
				secret.Namespace, secret.Name, secret.Data = "default", "password", map[string][]byte{"value": []byte(value)}
				_, err := client.For(cluster.Client(), kind.Secret).Create(ctx, secret)
				require.NoError(t, err)
				admin, err = cluster.Kubeconfig(ctx)
				require.NoError(t, err)
				ranges = serviceRanges(cluster)
				require.NoError(t, backup(ctx, cluster, saved, "passphrase"))
			})
			require.ErrorIs(t, restore(ctx, saved, c.before.DataDir, "passphrase"), fs.ErrExist, "a restore must not overwrite a cluster's keys")
			require.NoError(t, os.RemoveAll(c.before.DataDir))

			require.NoError(t, restore(ctx, saved, c.after.DataDir, "passphrase"))
			withCluster(t, c.after, func(cluster *keelson.Cluster) {
				remote, err := https.New(https.Config{Server: cluster.URL(), CAData: admin.CAData, CertData: admin.CertData, KeyData: admin.KeyData})
				require.NoError(t, err)
				defer func() { require.NoError(t, remote.Close()) }()
				secret, err := client.For(remote, kind.Secret).Get(ctx, "default", "password")
				require.NoError(t, err)
				require.Equal(t, value, string(secret.Data["value"]))
				require.Equal(t, ranges, serviceRanges(cluster))
			})
			require.NoError(t, filepath.WalkDir(c.after.DataDir, func(path string, d fs.DirEntry, err error) error {
				if err != nil || d.IsDir() {
					return err
				}
				data, err := os.ReadFile(path)
				require.NotContains(t, string(data), value, path)
				return err
			}))
		})
	}
}

// withCluster calls f with a ready cluster, and stops the cluster afterwards.
func withCluster(t *testing.T, cfg keelson.Config, f func(*keelson.Cluster)) {
	t.Helper()
	cluster, err := keelson.New(cfg)
	require.NoError(t, err)
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- cluster.Run(ctx) }()
	defer func() {
		stop()
		require.NoError(t, <-done)
	}()
	require.NoError(t, cluster.Ready(ctx))
	f(cluster)
}
