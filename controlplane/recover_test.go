package controlplane_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/store"
)

func (f *fleet) stopAll() {
	for _, p := range f.planes {
		require.NoError(f.t, p.stop())
	}
}

func (f *fleet) revision(host string) int64 {
	page, err := client.For(f.planes[host].Client(), kind.ConfigMap).List(f.t.Context())
	require.NoError(f.t, err)
	return page.Revision
}

func (f *fleet) requireExpired(host string, revision int64) {
	_, err := client.For(f.planes[host].Client(), kind.ConfigMap).Watch(f.t.Context(), client.FromRevision(revision))
	require.True(f.t, apierrors.IsResourceExpired(err), "a watch from %d at %d: %v", revision, f.revision(host), err)
}

func TestRecoverFromASurvivor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, f := t.Context(), newFleet(t)
		f.startThree()
		join, dir := f.invitation(first, "b"), filepath.Join(f.dir, "b")
		admin := f.admin("b")
		_, err := controlplane.Recover(ctx, dir, nil)
		require.ErrorIs(t, err, store.ErrLocked)
		f.write("b")
		revision := f.revision("b")
		f.stopAll()

		_, err = controlplane.Recover(ctx, dir, store.StaticKeys{{ID: "other", Secret: make([]byte, store.KeySize)}})
		require.ErrorIs(t, err, store.ErrKey)
		_, err = controlplane.Recover(ctx, f.dir, nil)
		require.ErrorContains(t, err, "holds no store")
		require.NoFileExists(t, filepath.Join(dir, "recovering"))
		require.NoError(t, os.WriteFile(filepath.Join(dir, "recovering"), nil, 0o600)) // as after a crash
		require.ErrorContains(t, f.start("b", join).ready(), "call Recover again")
		for range 2 {
			info, err := controlplane.Recover(ctx, dir, nil)
			require.NoError(t, err)
			require.GreaterOrEqual(t, info.Revision, revision)
		}

		require.NoError(t, f.start("b", join).ready(), "the configuration is unchanged")
		require.Equal(t, 2, f.write("b"))
		f.requireExpired("b", revision)
		_, err = client.For(admin, kind.ConfigMap).List(ctx)
		require.NoError(t, err, "an old kubeconfig")

		// One lost member comes back, and the other's name and address go to a new one.
		lost := f.start(first, controlplane.JoinConfig{})
		require.NoError(t, os.RemoveAll(filepath.Join(f.dir, "c")))
		require.NoError(t, f.start("c", f.invitation("b", "c")).ready())
		require.Error(t, lost.ready())
		require.Equal(t, 3, f.write("c"))
		require.Equal(t, "b c", f.summary("c"))
	})
}

func TestRecoverAMemberWithPeers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, hosts := newFleet(t), []string{"a", "b", "c"}
		f.adjust = func(host string, cfg *controlplane.Config) {
			dial := cfg.Join.Dial
			cfg.Member = &controlplane.MemberConfig{
				Name: host, Listener: cfg.Listener, Peers: []store.Peer{{Name: "a", Addr: "a:1"}, {Name: "b", Addr: "b:1"}, {Name: "c", Addr: "c:1"}},
				Dial: func(ctx context.Context, addr string) (net.Conn, error) { return dial(ctx, "tcp", addr) },
			}
			cfg.Listener, cfg.Join = nil, controlplane.JoinConfig{}
		}
		for _, host := range hosts {
			f.start(host, controlplane.JoinConfig{})
		}
		require.NoError(t, errors.Join(f.planes["a"].ready(), f.planes["b"].ready(), f.planes["c"].ready()))
		f.write("c")
		f.stopAll()
		_, err := controlplane.Recover(t.Context(), filepath.Join(f.dir, "c"), nil)
		require.NoError(t, err)
		for _, host := range hosts { // the lost ones come back, and have a quorum of their own
			f.start(host, controlplane.JoinConfig{})
		}
		time.Sleep(10 * time.Second)
		require.Equal(t, 2, f.write("a"))
		require.Equal(t, 2, f.write("c"))
		require.Equal(t, "c", f.summary("c"))
	})
}

// The clock of a bubble is wrong, so the revisions of these restores and copies are in no order.
func TestOldWatchesExpireAfterEachRestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, f := t.Context(), newFleet(t)
		f.start("a", controlplane.JoinConfig{})
		f.write("a")
		var saved bytes.Buffer
		require.NoError(t, f.planes["a"].Backup(ctx, &saved, controlplane.BackupOptions{}))
		informer := controller.NewInformer(f.admin("a"), kind.ConfigMap, controller.InformerConfig{Namespace: "default"})
		running, stop := context.WithCancel(ctx)
		defer stop()
		go func() { _ = informer.Run(running) }()
		seen := []int64{f.revision("a"), 1 << 50}
		dir, copied := filepath.Join(f.dir, "a"), filepath.Join(f.dir, "copy")
		f.stopAll()
		require.NoError(t, os.CopyFS(copied, os.DirFS(dir)))

		for round := range 6 {
			err := os.RemoveAll(dir)
			require.NoError(t, err)
			if round%2 == 0 {
				_, err = controlplane.Restore(ctx, bytes.NewReader(saved.Bytes()), dir, nil, controlplane.BackupOptions{})
			} else {
				require.NoError(t, os.CopyFS(dir, os.DirFS(copied)))
				require.NoError(t, os.Chmod(filepath.Join(dir, "keys"), 0o600))
				_, err = controlplane.Recover(ctx, dir, nil)
			}
			require.NoError(t, err)
			f.start("a", controlplane.JoinConfig{})
			require.Equal(t, 2, f.write("a"))
			for _, revision := range seen {
				f.requireExpired("a", revision)
			}
			time.Sleep(time.Minute)
			page, err := client.For(f.planes["a"].Client(), kind.ConfigMap).List(ctx, client.InNamespace("default"))
			require.NoError(t, err)
			require.Equal(t, fmt.Sprint(page.Items), fmt.Sprint(informer.List()), "round %d", round)
			seen = append(seen, page.Revision)
			f.stopAll()
		}
	})
}

// admin returns a client that reaches a host over HTTPS, with the administrator's kubeconfig.
func (f *fleet) admin(host string) *https.Client {
	config, err := f.planes[host].Kubeconfig(f.t.Context())
	require.NoError(f.t, err)
	return f.connect(config)
}

func (f *fleet) connect(config https.Kubeconfig) *https.Client {
	c, err := https.New(https.Config{
		Server: config.Server, ServerName: "kubernetes", Dial: f.dialer("client"),
		CAData: config.CAData, CertData: config.CertData, KeyData: config.KeyData,
	})
	require.NoError(f.t, err)
	f.t.Cleanup(func() { require.NoError(f.t, c.Close()) })
	return c
}
