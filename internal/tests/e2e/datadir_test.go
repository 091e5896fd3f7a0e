package e2e_test

import (
	"context"
	"crypto/tls"
	"errors"
	"os"
	"path/filepath"
	goruntime "runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/authn/pki"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/store"
)

// kubeconfigAfterStart starts a cluster, checks that each of the given kubeconfigs and its own work, and stops it.
func kubeconfigAfterStart(t *testing.T, cfg keelson.Config, earlier ...https.Kubeconfig) https.Kubeconfig {
	t.Helper()
	cfg, l := inMemory(cfg, "127.0.0.1:6443")
	cfg.Without = keelson.Controllers | keelson.Scheduler
	cluster, stop := startStoppable(t, cfg)
	defer stop()
	own, err := cluster.Kubeconfig(t.Context())
	require.NoError(t, err)
	for _, k := range append(earlier, own) {
		c, err := https.New(https.Config{Server: own.Server, CAData: k.CAData, CertData: k.CertData, KeyData: k.KeyData, Dial: l.DialContext})
		require.NoError(t, err)
		_, err = client.For(c, kind.Namespace).Get(t.Context(), "", "default")
		require.NoError(t, errors.Join(err, c.Close()))
	}
	return own
}

func failsToStart(t *testing.T, cfg keelson.Config) error {
	t.Helper()
	cfg, _ = inMemory(cfg, "127.0.0.1:6443")
	cluster, err := keelson.New(cfg)
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	go func() {
		_ = cluster.Ready(ctx)
		cancel()
	}()
	err = cluster.Run(ctx)
	require.Error(t, err)
	return err
}

// damages are the ways in which a file is lost.
var damages = map[string]func(path string) error{
	"missing": os.Remove,
	"empty":   func(path string) error { return os.Truncate(path, 0) },
	"corrupt": func(path string) error { return os.WriteFile(path, make([]byte, 100), 0o600) },
}

func TestCertificateFilesAreRestored(t *testing.T) {
	testenv.Long(t)
	cfg := keelson.Config{DataDir: t.TempDir()}
	synctest.Test(t, func(t *testing.T) {
		first := kubeconfigAfterStart(t, cfg)
		for how, damage := range damages {
			for _, lost := range [][]string{{"ca.key"}, {"ca.crt"}, {"admin.key"}, {"ca.key", "ca.crt", "admin.key", "admin.crt"}} {
				for _, name := range lost {
					require.NoError(t, damage(filepath.Join(cfg.DataDir, "pki", name)))
				}
				require.Equal(t, first.CAData, kubeconfigAfterStart(t, cfg, first).CAData, "%s %v", how, lost)
				require.Equal(t, first.CAData, authorityOf(t, cfg.DataDir).CertPEM())
			}
		}
	})
}

// TestLostCAIsNeverReplaced uses a store without a copy of the CA, as earlier releases left it.
func TestLostCAIsNeverReplaced(t *testing.T) {
	cfg := keelson.Config{DataDir: t.TempDir()}
	synctest.Test(t, func(t *testing.T) {
		first := kubeconfigAfterStart(t, cfg)
		s, err := store.Open(t.Context(), store.Config{Dir: filepath.Join(cfg.DataDir, "store"), Keys: store.KeyFile(filepath.Join(cfg.DataDir, "keys"))})
		require.NoError(t, err)
		for _, key := range []string{"/keelson/authority/ca.crt", "/keelson/authority/ca.key"} {
			_, err = s.Delete(t.Context(), store.DeleteRequest{Key: []byte(key)})
			require.NoError(t, err)
		}
		require.NoError(t, s.Close())

		dir := filepath.Join(cfg.DataDir, "pki")
		require.NoError(t, os.Rename(dir, dir+".saved"))
		require.ErrorContains(t, failsToStart(t, cfg), "restore ca.crt and ca.key")
		for _, damage := range damages {
			for _, name := range []string{"ca.key", "ca.crt"} {
				require.NoError(t, os.RemoveAll(dir))
				require.NoError(t, os.CopyFS(dir, os.DirFS(dir+".saved")))
				require.NoError(t, damage(filepath.Join(dir, name)))
				require.ErrorContains(t, failsToStart(t, cfg), "restore ca.crt and ca.key")
			}
		}
		require.NoError(t, errors.Join(os.RemoveAll(dir), os.Rename(dir+".saved", dir)))
		kubeconfigAfterStart(t, cfg, first)
	})
}

func saveCA(t *testing.T, dataDir string, ca *pki.CA) {
	t.Helper()
	require.NoError(t, os.MkdirAll(filepath.Join(dataDir, "pki"), 0o700))
	dir, err := os.OpenRoot(filepath.Join(dataDir, "pki"))
	require.NoError(t, err)
	require.NoError(t, errors.Join(ca.Save(dir), dir.Close()))
}

func TestOwnCAReplacesTheClusters(t *testing.T) {
	cfg := keelson.Config{DataDir: t.TempDir()}
	synctest.Test(t, func(t *testing.T) {
		kubeconfigAfterStart(t, cfg)
		own, err := pki.NewCA("example.com", 0)
		require.NoError(t, err)
		saveCA(t, cfg.DataDir, own)
		require.NoError(t, os.Remove(filepath.Join(cfg.DataDir, "pki", "ca.key")))
		require.ErrorContains(t, failsToStart(t, cfg), "ca.key is missing")

		saveCA(t, cfg.DataDir, own)
		second := kubeconfigAfterStart(t, cfg)
		require.Equal(t, own.CertPEM(), second.CAData)
		require.NoError(t, os.RemoveAll(filepath.Join(cfg.DataDir, "pki")))
		kubeconfigAfterStart(t, cfg, second) // the store has the new one
	})
}

func TestLostEncryptionKeyIsNeverReplaced(t *testing.T) {
	cfg := keelson.Config{DataDir: t.TempDir()}
	synctest.Test(t, func(t *testing.T) {
		first := kubeconfigAfterStart(t, cfg)
		keys := filepath.Join(cfg.DataDir, "keys")
		require.NoError(t, os.Rename(keys, keys+".saved"))
		require.ErrorContains(t, failsToStart(t, cfg), keys+" is missing")
		require.NoFileExists(t, keys)
		require.NoError(t, os.WriteFile(keys, nil, 0o600))
		require.ErrorContains(t, failsToStart(t, cfg), keys)
		require.NoError(t, os.Rename(keys+".saved", keys))
		kubeconfigAfterStart(t, cfg, first)
	})
}

// TestStartUnderAWrongClock relies on each bubble's clock starting at the same moment of the year 2000.
func TestStartUnderAWrongClock(t *testing.T) {
	testenv.Long(t)
	const year = 365 * 24 * time.Hour
	at := func(offset time.Duration, f func(t *testing.T)) {
		synctest.Test(t, func(t *testing.T) {
			time.Sleep(offset)
			f(t)
		})
	}
	const right = 27 * year
	for _, wrong := range []time.Duration{0, right + 10*time.Hour, right + year, right + 30*year} {
		cfg := keelson.Config{DataDir: t.TempDir()}
		var first, second https.Kubeconfig
		at(wrong, func(t *testing.T) { first = kubeconfigAfterStart(t, cfg) })
		at(right, func(t *testing.T) { second = kubeconfigAfterStart(t, cfg) })
		require.Equal(t, first.CAData, second.CAData)
		at(wrong, func(t *testing.T) { kubeconfigAfterStart(t, cfg) })
		at(right, func(t *testing.T) { kubeconfigAfterStart(t, cfg, second) })

		// Earlier releases derived the CA's validity from the clock alone.
		cfg = keelson.Config{DataDir: t.TempDir()}
		var old *pki.CA
		at(wrong, func(t *testing.T) {
			var err error
			old, err = pki.NewCA("keelson", 0)
			require.NoError(t, err)
			saveCA(t, cfg.DataDir, old)
		})
		at(right, func(t *testing.T) { kubeconfigAfterStart(t, cfg) })
		require.Equal(t, old.KeyHash(), authorityOf(t, cfg.DataDir).KeyHash())
	}
}

func TestEmbeddedNetworkFilesAreRebuilt(t *testing.T) {
	if goruntime.GOOS != "linux" {
		return // there are no such files
	}
	cfg := keelson.Config{DataDir: t.TempDir(), Nodes: []keelson.NodeConfig{{Name: "a"}, {Name: "b"}}}
	saved := func() (contents []string) {
		cluster, stop := startStoppable(t, cfg)
		defer stop()
		require.NoError(t, cluster.Ready(t.Context()))
		require.NoError(t, cluster.Health())
		for _, name := range []string{"network", "nodes/a/number", "nodes/b/number"} {
			data, err := os.ReadFile(filepath.Join(cfg.DataDir, name))
			require.NoError(t, err)
			contents = append(contents, string(data))
		}
		return contents
	}
	want := saved()
	for how, damage := range damages {
		require.NoError(t, errors.Join(damage(filepath.Join(cfg.DataDir, "network")), damage(filepath.Join(cfg.DataDir, "nodes/b/number"))))
		require.Equal(t, want, saved(), how)
	}
}

// joinInMemory starts a control plane and returns what a node needs to join it without a socket.
func joinInMemory(t *testing.T, clusterDir, nodeDir string) (*keelson.Cluster, keelson.JoinConfig) {
	t.Helper()
	cfg, l := inMemory(keelson.Config{DataDir: clusterDir}, "10.0.0.1:6443")
	cluster := start(t, cfg)
	join := joinable(t, cluster, "rack-1")
	join.DataDir, join.Dial, join.Node.Kubelet.Address = nodeDir, l.DialContext, "10.0.0.2"
	return cluster, join
}

// becomesReady runs a joined node for a few minutes and checks that it still reports to the cluster.
func becomesReady(t *testing.T, cluster *keelson.Cluster, join keelson.JoinConfig) {
	t.Helper()
	join.Listener = memnet.Listen("10.0.0.2:10250")
	defer joined(t, join)()
	time.Sleep(3 * time.Minute)
	lease, err := client.For(cluster.Client(), kind.Lease).Get(t.Context(), corev1.NamespaceNodeLease, join.Node.Name)
	require.NoError(t, err)
	require.WithinDuration(t, time.Now(), lease.Spec.RenewTime.Time, 30*time.Second)
}

func TestJoinedNodeRebuildsItsFiles(t *testing.T) {
	testenv.Long(t)
	clusterDir, nodeDir := t.TempDir(), t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		cluster, join := joinInMemory(t, clusterDir, nodeDir)
		becomesReady(t, cluster, join)
		token := join.Token
		for _, damage := range damages {
			join.Token = ""
			for _, name := range []string{"ca.crt", "server.pem", "servers"} {
				require.NoError(t, damage(filepath.Join(nodeDir, "nodes/rack-1/pki", name)))
			}
			becomesReady(t, cluster, join)

			join.Token = token // the Node is still Ready, and the name is this machine's
			require.NoError(t, damage(filepath.Join(nodeDir, "nodes/rack-1/pki/client.pem")))
			becomesReady(t, cluster, join)
		}
	})
	name, err := keelson.DefaultNodeName(nodeDir)
	require.NoError(t, err)
	require.Equal(t, "rack-1", name, "whatever the hostname is now")
}

// TestJoinedNodeOutlivesWrongClocks restarts a control plane and its node with the same wrong clock, and then with the right one.
func TestJoinedNodeOutlivesWrongClocks(t *testing.T) {
	testenv.Long(t)
	const right = 27 * 365 * 24 * time.Hour
	for _, clocks := range [][]time.Duration{{right + 200*24*time.Hour, right}, {right, 0, right}} {
		clusterDir, nodeDir := t.TempDir(), t.TempDir()
		for i, clock := range clocks {
			synctest.Test(t, func(t *testing.T) {
				time.Sleep(clock)
				cluster, join := joinInMemory(t, clusterDir, nodeDir)
				if i > 0 {
					join.Token = ""
				}
				becomesReady(t, cluster, join)
				path := filepath.Join(nodeDir, "nodes/rack-1/pki/server.pem")
				cert, err := tls.LoadX509KeyPair(path, path)
				require.NoError(t, err)
				require.WithinRange(t, time.Now(), cert.Leaf.NotBefore, cert.Leaf.NotAfter)
			})
		}
	}
}

// TestNodeRejoinsAfterTheCAExpired lets the control plane extend its CA, and a node fetch it with a new token.
func TestNodeRejoinsAfterTheCAExpired(t *testing.T) {
	clusterDir, nodeDir := t.TempDir(), t.TempDir()
	for _, years := range []time.Duration{27, 40} {
		synctest.Test(t, func(t *testing.T) {
			time.Sleep(years * 365 * 24 * time.Hour)
			cluster, join := joinInMemory(t, clusterDir, nodeDir)
			becomesReady(t, cluster, join)
		})
	}
}

func TestLostStoreIsNeverReplaced(t *testing.T) {
	cfg := keelson.Config{DataDir: t.TempDir()}
	synctest.Test(t, func(t *testing.T) {
		first := kubeconfigAfterStart(t, cfg)
		require.NoError(t, os.RemoveAll(filepath.Join(cfg.DataDir, "store")))
		require.ErrorIs(t, failsToStart(t, cfg), store.ErrCorrupt)
		require.NoError(t, os.Remove(filepath.Join(cfg.DataDir, "initialized")))
		kubeconfigAfterStart(t, cfg, first)
	})
}
