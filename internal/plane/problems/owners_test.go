package problems

import (
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/store"
)

func TestWhichOwnersInherit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, parts := t.Context(), kind.Must(kind.Define[struct{}, struct{}]("example.com/v1", "Part"))
		st, err := store.Open(ctx, store.Config{})
		require.NoError(t, err)
		defer st.Close()
		served := []*kind.Kind{hosts.Kind(), parts.Kind()}
		server, err := apiserver.New(st, apiserver.Config{Kinds: served})
		require.NoError(t, err)
		running := rungroup.New(ctx)
		defer func() { require.NoError(t, running.Stop()) }()
		running.Go("server", server.Run)
		require.NoError(t, server.Ready(ctx))
		c := server.Client(authn.System("admin"))

		save := func(k kind.Type[*host], name string, owners ...metav1.OwnerReference) metav1.OwnerReference {
			namespace := map[bool]string{true: "default"}[k.Kind().Namespaced]
			obj, err := client.For(c, k).CreateOrUpdate(ctx, namespace, name, func(h *host) error {
				h.OwnerReferences = owners
				return nil
			})
			require.NoError(t, err)
			return metav1.OwnerReference{APIVersion: "example.com/v1", Kind: k.Kind().Name, Name: name, UID: obj.UID}
		}
		top, earlier := save(hosts, "top"), save(parts, "reused")
		earlier.UID = "earlier"
		unserved, malformed := top, top
		unserved.Kind, unserved.UID, malformed.Name, malformed.UID = "Unserved", "unserved", "../%", "malformed"
		left, right := save(parts, "left", top), save(parts, "right", top)
		leaf := save(parts, "leaf", left, right, earlier, unserved, malformed)
		save(parts, "left", top, leaf) // a cycle
		synctest.Wait()

		current := []adminapi.Problem{
			found(CrashLoop, ObjectOf(parts.Kind(), "default", "leaf"), "boom").Problem,
			found(CrashLoop, ObjectOf(parts.Kind(), "default", "deleted"), "boom").Problem,
			found(NameDrained, ObjectOf(parts.Kind(), "default", "right"), "only advice").Problem,
			found(DiskLow, memberObject("a"), "").Problem,
		}
		inherited := func(q Query, hidden string) (all []string) {
			list, err := NewOwners(c, served).Inherit(ctx, q, current, func(o adminapi.ProblemObject) bool { return o.Name != hidden })
			require.NoError(t, err)
			for _, p := range list {
				all = append(all, fmt.Sprint(p.Object.Name, " ", p.Cause, " ", p.Message))
			}
			return all
		}
		const loop = " CrashLoop Part leaf: boom"
		require.Equal(t, []string{"left" + loop, "right" + loop, "top" + loop}, inherited(Query{}, ""))
		require.Equal(t, []string{"right" + loop, "top" + loop}, inherited(Query{}, "left"))
		require.Equal(t, []string{"top DependentUnhealthy problems of objects that it owns, which you may not read: 1"},
			inherited(Query{Object: ObjectOf(hosts.Kind(), "", "top")}, "leaf"))
	})
}
