package controlplane_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/plane/membership"
	"github.com/keelson-dev/keelson/store"
)

const first = store.FirstMember

// summary lists the members as a host sees them, with a question mark for a learner and an exclamation mark for an unhealthy one.
func (f *fleet) summary(host string) string {
	members, err := f.planes[host].Members(f.t.Context())
	require.NoError(f.t, err)
	var names []string
	for _, m := range members {
		require.Equal(f.t, m.Healthy, m.Problem == "")
		names = append(names, m.Name+map[bool]string{false: "?"}[m.Voter]+map[bool]string{false: "!"}[m.Healthy])
	}
	return strings.Join(names, " ")
}

// write creates a ConfigMap through a host, and returns how many there are.
func (f *fleet) write(host string) int {
	ctx, cancel := context.WithTimeout(f.t.Context(), 10*time.Second)
	defer cancel()
	maps := client.For(f.planes[host].Client(), kind.ConfigMap)
	_, err := maps.Create(ctx, &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Namespace: "default", GenerateName: "written-"}})
	require.NoError(f.t, err)
	page, err := maps.List(ctx, client.InNamespace("default"))
	require.NoError(f.t, err)
	return len(page.Items)
}

func TestGrowRestartAndShrink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, f := t.Context(), newFleet(t)
		a := f.start(first, controlplane.JoinConfig{})
		require.Equal(t, 1, f.write(first))
		require.Equal(t, first, f.summary(first))
		require.ErrorContains(t, a.RemoveMember(ctx, first), "only voter")
		joinB, joinC := f.invitation(first, "b"), f.invitation(first, "c")
		b, c := f.start("b", joinB), f.start("c", joinC)
		require.NoError(t, errors.Join(b.ready(), c.ready()))
		require.Equal(t, 2, f.write("c"))
		require.Equal(t, "b c member-1", f.summary("b"))
		hash, err := b.CAHash(ctx)
		require.NoError(t, err)
		require.Equal(t, joinB.CAHash, hash)

		require.NoError(t, a.RevokeMemberTokens(ctx))
		for host, join := range map[string]controlplane.JoinConfig{first: {}, "b": joinB, "c": {}} {
			other := map[string]string{first: "b", "b": "c", "c": first}[host]
			require.NoError(t, f.planes[other].CheckStop(ctx, host))
			require.NoError(t, f.planes[host].stop())
			require.ErrorContains(t, f.planes[other].CheckStop(ctx, other), host+": it does not respond")
			require.ErrorContains(t, f.planes[other].RemoveMember(ctx, other), "no quorum without "+other)
			f.write(other)
			require.NoError(t, f.start(host, join).ready())
		}

		for _, p := range f.planes {
			require.NoError(t, p.stop())
		}
		time.Sleep(3 * 365 * 24 * time.Hour) // all peer certificates have expired
		a, b, c = f.start(first, controlplane.JoinConfig{}), f.start("b", joinB), f.start("c", joinC)
		require.NoError(t, errors.Join(a.ready(), b.ready(), c.ready()))

		require.ErrorContains(t, b.RemoveMember(ctx, "d"), "want one of b, c, member-1")
		require.NoError(t, b.RemoveMember(ctx, first))
		require.NoError(t, c.RemoveMember(ctx, "c"))
		for _, p := range []*plane{a, c} {
			<-p.done
			require.ErrorIs(t, p.err, store.ErrNotMember)
		}
		require.NoError(t, b.stop())
		b = f.start("b", controlplane.JoinConfig{})
		require.Equal(t, 6, f.write("b"))
		require.Equal(t, "b", f.summary("b"))

		require.ErrorContains(t, f.start("d", f.invitation("b", "c")).ready(), "names cannot be used again")
		require.NoError(t, os.RemoveAll(filepath.Join(f.dir, "c")))
		require.NoError(t, f.start("c", f.invitation("b", "")).ready())
		require.Equal(t, 7, f.write("c"))
		require.NoError(t, b.Health())
	})
}

func TestRestoredClusterGrowsAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		f.startThree()
		f.write("b")
		var saved bytes.Buffer
		require.NoError(t, f.planes["c"].Backup(t.Context(), &saved, controlplane.BackupOptions{}))
		_, err := controlplane.Restore(t.Context(), &saved, filepath.Join(f.dir, "x"), nil, controlplane.BackupOptions{})
		require.NoError(t, err)
		f.start("x", controlplane.JoinConfig{})
		require.NoError(t, f.start("y", f.invitation("x", "b")).ready())
		require.Equal(t, 2, f.write("y"))
		require.Equal(t, "b member-1", f.summary("x"))
		old, oldErr := membership.Load(filepath.Join(f.dir, "b"))
		now, nowErr := membership.Load(filepath.Join(f.dir, "y"))
		require.NoError(t, errors.Join(oldErr, nowErr))
		require.NotEqual(t, old.CA, now.CA)
	})
}

func TestJoinIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, f := t.Context(), newFleet(t)
		a := f.start(first, controlplane.JoinConfig{})
		revoked := f.invitation(first, "b").Token
		require.NoError(t, a.RevokeMemberTokens(ctx))
		good := f.invitation(first, "b")
		expired, err := a.MemberToken(ctx, time.Second)
		require.NoError(t, err)
		_, err = client.For(a.Client(), kind.Secret).Create(ctx, &corev1.Secret{
			ObjectMeta: metav1.ObjectMeta{Namespace: "kube-system", Name: "bootstrap-token-abcdef"}, Type: corev1.SecretTypeBootstrapToken,
			StringData: map[string]string{"token-id": "abcdef", "token-secret": "0123456789abcdef", "usage-bootstrap-authentication": "true"},
		})
		require.NoError(t, err)
		time.Sleep(time.Second)
		for _, c := range []struct{ token, hash, want string }{
			{revoked, good.CAHash, "unknown, expired or revoked"},
			{expired, good.CAHash, "unknown, expired or revoked"},
			{"abcdef.0123456789abcdef", good.CAHash, "those of nodes and agents cannot"},
			{good.Token, "sha256:" + strings.Repeat("0", 64), "another cluster, or the hash is wrong"},
			{"", good.CAHash, "are all required"},
		} {
			join := good
			join.Token, join.CAHash = c.token, c.hash
			require.ErrorContains(t, f.start("b", join).ready(), c.want)
		}
		require.NoFileExists(t, filepath.Join(f.dir, first, membership.File))

		other := f.start("other", controlplane.JoinConfig{})
		require.NoError(t, errors.Join(other.ready(), other.stop()))
		require.ErrorContains(t, f.start("other", good).ready(), "holds a cluster of its own")

		b := f.start("b", good)
		require.NoError(t, b.ready())
		require.ErrorContains(t, f.start("c", good).ready(), `"b" at b:6443 is a member already`)
		require.NoError(t, b.stop())
		require.ErrorContains(t, f.start("b", controlplane.JoinConfig{Name: "renamed"}).ready(), `belongs to the member "b"`)
	})
}

func TestLostMemberFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		f.startThree()
		for host, join := range map[string]controlplane.JoinConfig{first: {}, "b": f.invitation(first, "b")} {
			require.NoError(t, f.planes[host].stop())
			file := filepath.Join(f.dir, host, membership.File)
			require.NoError(t, os.Rename(file, file+".lost"))
			require.ErrorContains(t, f.start(host, join).ready(), "member.json")
			require.NoError(t, os.Rename(file+".lost", file))
			require.NoError(t, f.start(host, join).ready())
		}
	})
}

func TestInterruptedJoin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		f.start(first, controlplane.JoinConfig{})
		join := f.invitation(first, "b")

		f.stall(first)
		b := f.start("b", join)
		require.ErrorIs(t, b.ready(), context.DeadlineExceeded)
		require.ErrorContains(t, b.Health(), "https://member-1:6443")
		require.NoError(t, b.stop())
		f.resume(first)

		unreachable := join
		unreachable.Address = "elsewhere:6443"
		b = f.start("b", unreachable)
		require.ErrorIs(t, b.ready(), context.DeadlineExceeded)
		require.ErrorContains(t, b.Health(), "can connect to elsewhere:6443")
		require.NoError(t, b.stop())
		require.Equal(t, "b?! member-1", f.summary(first))

		// The start fails after the store has caught up, first with a DataDir that is then lost.
		f.adjust = func(_ string, cfg *controlplane.Config) {
			cfg.Controllers = append(cfg.Controllers, func(*controller.Manager) error { time.Sleep(10 * time.Second); return errors.New("broken") })
		}
		join.Address = "b:6443"
		require.ErrorContains(t, f.start("b", join).ready(), "broken")
		require.NoError(t, os.RemoveAll(filepath.Join(f.dir, "b")))
		join.Name = "again"
		require.ErrorContains(t, f.start("b", join).ready(), "broken")
		require.Equal(t, "again?! member-1", f.summary(first))
		f.write(first)

		f.adjust = nil
		require.NoError(t, f.planes[first].stop())
		f.start(first, controlplane.JoinConfig{})
		require.NoError(t, f.start("b", controlplane.JoinConfig{}).ready())
		require.Equal(t, "again member-1", f.summary(first))
	})
}

func TestMembersAPI(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, f := t.Context(), newFleet(t)
		f.startThree()
		a := f.planes[first]
		config, err := a.KubeconfigFor(ctx, authn.User{Name: "operator"})
		require.NoError(t, err)
		remote, err := https.New(https.Config{
			Server: config.Server, ServerName: "kubernetes", CAData: config.CAData, CertData: config.CertData, KeyData: config.KeyData, Dial: f.dialer("laptop"),
		})
		require.NoError(t, err)
		defer func() { require.NoError(t, remote.Close()) }()
		members := client.For(remote, membership.Type())
		grant := func(verbs ...string) {
			meta := metav1.ObjectMeta{Name: verbs[0]}
			_, roleErr := client.For(a.Client(), kind.ClusterRole).Create(ctx, &rbacv1.ClusterRole{
				ObjectMeta: meta, Rules: []rbacv1.PolicyRule{{APIGroups: []string{"keelson.dev"}, Resources: []string{"members"}, Verbs: verbs}},
			})
			_, err := client.For(a.Client(), kind.ClusterRoleBinding).Create(ctx, &rbacv1.ClusterRoleBinding{
				ObjectMeta: meta, RoleRef: rbacv1.RoleRef{Kind: "ClusterRole", Name: meta.Name}, Subjects: []rbacv1.Subject{{Kind: "User", Name: "operator"}},
			})
			require.NoError(t, errors.Join(roleErr, err))
			time.Sleep(time.Second)
		}
		_, err = members.List(ctx)
		require.True(t, apierrors.IsForbidden(err), "%v", err)
		grant("get", "list", "watch")
		b, err := members.Get(ctx, "", "b")
		require.NoError(t, err)
		require.Equal(t, membership.Member{Address: "b:6443", Release: "devel", Voter: true, Healthy: true, SafeToStop: true}, b.Status)
		require.True(t, apierrors.IsForbidden(members.Delete(ctx, "", "c")))

		grant("delete")
		watcher, err := remote.Watch(ctx, &client.Request{Verb: client.Watch, Kind: membership.Type().Kind(), List: metav1.ListOptions{FieldSelector: "metadata.name=c"}})
		require.NoError(t, err)
		defer func() { require.NoError(t, watcher.Close()) }()
		next := func() string {
			e, err := watcher.Next(ctx)
			require.NoError(t, err)
			return fmt.Sprint(e.Type, " ", e.Object.(*membership.Object).Status.Healthy)
		}
		require.Equal(t, "ADDED true", next())
		f.kill("c")
		require.Equal(t, "MODIFIED false", next())
		err = members.Delete(ctx, "", "b")
		require.True(t, apierrors.IsConflict(err), "%v", err)
		require.ErrorContains(t, err, "c: it does not respond")
		require.NoError(t, members.Delete(ctx, "", "c", client.DryRun()))
		require.Equal(t, "b c! member-1", f.summary(first))
		require.NoError(t, members.Delete(ctx, "", "c"))
		require.True(t, apierrors.IsNotFound(members.Delete(ctx, "", "c")))
		for event := next(); event != "DELETED false"; event = next() {
			require.Equal(t, "MODIFIED false", event)
		}
	})
}

func TestStoreSettings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		f.adjust = func(host string, cfg *controlplane.Config) {
			switch host {
			case "quota":
				cfg.Store = func(c *store.Config) { c.QuotaBytes = 1 << 20 }
			case "dir":
				cfg.Store = func(c *store.Config) { c.Dir = "" }
			case "history":
				cfg.APIServer = func(c *apiserver.Config) { c.HistoryBytes = -1 }
			}
		}
		big := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "big"}, Data: map[string]string{"a": strings.Repeat("a", 1<<20-1)}}
		_, err := client.For(f.start("quota", controlplane.JoinConfig{}).Client(), kind.ConfigMap).Create(t.Context(), big)
		require.ErrorContains(t, err, "quota")
		require.ErrorContains(t, f.start("dir", controlplane.JoinConfig{}).ready(), "Config.Store changes Dir")
		require.ErrorContains(t, f.start("history", controlplane.JoinConfig{}).ready(), "HistoryBytes")
	})
}

func TestJoinMistakes(t *testing.T) {
	for want, join := range map[string]controlplane.JoinConfig{
		"Servers[0]":           {Servers: []string{"10.0.0.1:6443"}},
		"CAHash":               {CAHash: "abc"},
		`Name: "CP_1"`:         {Name: "CP_1"},
		"reserved":             {Name: first},
		"can connect to":       {Address: "0.0.0.0:6443"},
		"Address: \"nowhere\"": {Address: "nowhere"},
	} {
		_, err := controlplane.New(controlplane.Config{DataDir: "unused", Listen: "127.0.0.1:0", Join: join})
		require.ErrorContains(t, err, want)
	}
	_, err := controlplane.New(controlplane.Config{Join: controlplane.JoinConfig{Token: "token"}})
	require.ErrorContains(t, err, "needs DataDir")
}
