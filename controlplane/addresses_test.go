package controlplane_test

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/store"
)

// move stops all control planes, and starts each one's DataDir on another host. All are given the same servers, and no token.
func (f *fleet) move(hosts map[string]string, servers ...string) {
	for from := range hosts {
		require.NoError(f.t, f.planes[from].stop())
		require.NoError(f.t, os.Rename(filepath.Join(f.dir, from), filepath.Join(f.dir, from+".moving")))
	}
	for from, to := range hosts {
		require.NoError(f.t, os.Rename(filepath.Join(f.dir, from+".moving"), filepath.Join(f.dir, to)))
		f.start(to, controlplane.JoinConfig{Servers: servers})
	}
}

// requireAt requires that the members are on these hosts, in the member list and as the API's endpoints.
func (f *fleet) requireAt(hosts map[string]string) {
	var urls []string
	for _, host := range slices.Sorted(maps.Values(hosts)) {
		require.NoError(f.t, f.planes[host].ready())
		urls = append(urls, "https://"+host+":6443")
	}
	time.Sleep(10 * time.Second)
	for _, host := range hosts {
		f.write(host)
		members, err := f.planes[host].Members(f.t.Context())
		require.NoError(f.t, err)
		require.Len(f.t, members, len(hosts))
		for _, m := range members {
			require.Equal(f.t, hosts[m.Name]+":6443", m.Address)
			require.True(f.t, m.Healthy, m.Problem)
		}
		servers, err := f.planes[host].Servers(f.t.Context())
		require.NoError(f.t, err)
		require.ElementsMatch(f.t, urls, servers)
	}
}

func TestMembersChangeAddresses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		f.start("10.0.0.1", controlplane.JoinConfig{})
		require.NoError(t, f.start("10.0.0.2", f.invitation("10.0.0.1", "b")).ready())
		require.NoError(t, f.start("10.0.0.3", f.invitation("10.0.0.1", "c")).ready())

		f.move(map[string]string{"10.0.0.1": "10.0.1.1", "10.0.0.2": "10.0.1.2", "10.0.0.3": "10.0.1.3"}, "https://10.0.1.2:6443")
		f.requireAt(map[string]string{first: "10.0.1.1", "b": "10.0.1.2", "c": "10.0.1.3"})

		f.move(map[string]string{"10.0.1.1": "10.0.1.2", "10.0.1.2": "10.0.1.1", "10.0.1.3": "10.0.2.3"})
		now := map[string]string{first: "10.0.1.2", "b": "10.0.1.1", "c": "10.0.2.3"}
		f.requireAt(now)

		synctest.Wait()
		require.NoError(t, os.CopyFS(filepath.Join(f.dir, "10.0.3.3"), os.DirFS(filepath.Join(f.dir, "10.0.2.3"))))
		copied := f.start("10.0.3.3", controlplane.JoinConfig{})
		require.Error(t, copied.ready())
		require.ErrorIs(t, copied.stop(), store.ErrConfig)
		require.ErrorContains(t, copied.err, `member "c" is already running at 10.0.2.3:6443`)
		f.requireAt(now)
	})
}

func TestServersOnLoopback(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		f.start("127.0.0.1", controlplane.JoinConfig{})
		require.NoError(t, f.start("127.0.0.2", f.invitation("127.0.0.1", "b")).ready())
		time.Sleep(10 * time.Second)
		servers, err := f.planes["127.0.0.2"].Servers(t.Context())
		require.NoError(t, err)
		require.Equal(t, []string{"https://127.0.0.2:6443", "https://127.0.0.1:6443"}, servers)
	})
}
