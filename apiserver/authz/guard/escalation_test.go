package guard_test

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	rbacv1 "k8s.io/api/rbac/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/authz/guard"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

func TestEscalationChecksTheFinalObject(t *testing.T) {
	rbac := authz.NewRBAC(start(t).Client(authn.System("test")))
	secrets := []rbacv1.PolicyRule{{APIGroups: []string{""}, Resources: []string{"secrets"}, Verbs: []string{"get"}}}
	for _, grantsAtLast := range []bool{true, false} {
		flip := admission.Plugin{Name: "flip", Mutate: func(_ context.Context, r *admission.Request) error {
			if r.Object = role("shop", "a"); r.Second == grantsAtLast {
				r.Object = role("shop", "a", secrets...)
			}
			r.Again()
			return nil
		}}
		r := &admission.Request{Verb: client.Create, Kind: kind.Role.Kind(), Namespace: "shop", Name: "a", User: authn.User{Name: "ann"}}
		err := admission.Chain{flip, guard.Escalation(rbac, rbac)}.Mutate(t.Context(), r)
		require.Equal(t, grantsAtLast, apierrors.IsForbidden(err), "%v", err)
	}
}

func TestEscalationIsBounded(t *testing.T) {
	rbac := authz.NewRBAC(start(t).Client(authn.System("test")))
	check := func(rules ...rbacv1.PolicyRule) string {
		r := &admission.Request{Verb: client.Create, Kind: kind.Role.Kind(), Namespace: "shop", Name: "a", User: authn.User{Name: "ann"}}
		r.Object = role("shop", "a", rules...)
		err := admission.Chain{guard.Escalation(rbac, rbac)}.Mutate(t.Context(), r)
		require.True(t, apierrors.IsForbidden(err))
		require.Less(t, len(err.Error()), 512<<10)
		return err.Error()
	}
	ten, hundred := slices.Repeat([]string{"a"}, 10), slices.Repeat([]string{"a"}, 100)
	largest := rbacv1.PolicyRule{APIGroups: ten, Resources: ten, Verbs: ten, ResourceNames: hundred}
	require.Contains(t, check(largest), "not currently held")
	require.Contains(t, check(largest, rbacv1.PolicyRule{Verbs: ten[:1], NonResourceURLs: ten[:1]}), "combine to 100001 permissions")

	long := rbacv1.PolicyRule{Verbs: strings.Split("abcdefghij", ""), NonResourceURLs: []string{strings.Repeat("a", 100_000)}}
	require.Contains(t, check(long), "(and 9 more)")
}
