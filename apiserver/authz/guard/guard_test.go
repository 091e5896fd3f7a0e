package guard_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	rbacv1 "k8s.io/api/rbac/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/authz/guard"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/store"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// start runs a server with RBAC, its usual roles and the guard of them.
func start(t testing.TB) *apiserver.Server {
	st, err := store.Open(context.Background(), store.Config{})
	require.NoError(t, err)
	var rbac *authz.RBAC
	s, err := apiserver.New(st, apiserver.Config{
		Kinds: []*kind.Kind{
			kind.Role.Kind(), kind.RoleBinding.Kind(), kind.ClusterRoleBinding.Kind(),
			kind.ClusterRole.With(kind.Strategy{CreateOnUpdate: true}).Kind(),
		},
		AuthorizerFrom: func(c client.Client) authz.Authorizer {
			rbac = authz.NewRBAC(c)
			return rbac
		},
		AdmissionFrom: func(client.Client) []admission.Plugin { return []admission.Plugin{guard.Escalation(rbac, rbac)} },
	})
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- s.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		require.NoError(t, <-done)
		require.NoError(t, st.Close())
	})
	require.NoError(t, authz.Reconcile(ctx, s.Client(authn.System("test"))))
	return s
}

func role(namespace, name string, rules ...rbacv1.PolicyRule) kind.Instance {
	if namespace == "" {
		r := kind.ClusterRole.New()
		r.Name, r.Rules = name, rules
		return r
	}
	r := kind.Role.New()
	r.Namespace, r.Name, r.Rules = namespace, name, rules
	return r
}

func binding(namespace, name, kindOfRole, role, user string) kind.Instance {
	ref := rbacv1.RoleRef{APIGroup: rbacv1.GroupName, Kind: kindOfRole, Name: role}
	subjects := []rbacv1.Subject{{Kind: "User", APIGroup: rbacv1.GroupName, Name: user}}
	if namespace == "" {
		b := kind.ClusterRoleBinding.New()
		b.Name, b.RoleRef, b.Subjects = name, ref, subjects
		return b
	}
	b := kind.RoleBinding.New()
	b.Namespace, b.Name, b.RoleRef, b.Subjects = namespace, name, ref, subjects
	return b
}

// TestEscalation has ann, who is administrator of the namespace shop, give away what is hers and what is not.
func TestEscalation(t *testing.T) {
	s := start(t)
	create := func(user authn.User, obj kind.Instance) error {
		k := map[string]*kind.Kind{
			"*v1.Role": kind.Role.Kind(), "*v1.ClusterRole": kind.ClusterRole.Kind(), "*v1.RoleBinding": kind.RoleBinding.Kind(), "*v1.ClusterRoleBinding": kind.ClusterRoleBinding.Kind(),
		}[fmt.Sprintf("%T", obj)]
		_, err := s.Client(user).Do(t.Context(), &client.Request{Verb: client.Create, Kind: k, Namespace: obj.GetNamespace(), Object: obj})
		return err
	}
	rule := func(resource string, verbs ...string) rbacv1.PolicyRule {
		return rbacv1.PolicyRule{APIGroups: []string{""}, Resources: []string{resource}, Verbs: verbs}
	}
	admin := authn.System("admin")
	for _, obj := range []kind.Instance{
		binding("shop", "ann", "ClusterRole", "admin", "ann"),
		role("", "roles", rbacv1.PolicyRule{APIGroups: []string{rbacv1.GroupName}, Resources: []string{"*"}, Verbs: []string{"create", "get", "update", "patch"}}),
		binding("", "writer", "ClusterRole", "roles", "ben"),
		role("", "free", rbacv1.PolicyRule{APIGroups: []string{rbacv1.GroupName}, Resources: []string{"clusterroles", "roles"}, Verbs: []string{"bind", "escalate"}}),
		binding("", "free", "ClusterRole", "free", "eve"),
		binding("", "writes", "ClusterRole", "roles", "eve"),
	} {
		require.NoError(t, create(admin, obj), obj.GetName())
	}
	ann, ben, eve := authn.User{Name: "ann", Groups: []string{"devs"}}, authn.User{Name: "ben"}, authn.User{Name: "eve"}
	collects := role("", "collects").(*rbacv1.ClusterRole)
	collects.AggregationRule = authz.Bootstrap()[0].Object.(*rbacv1.ClusterRole).AggregationRule
	for name, tc := range map[string]struct {
		by   authn.User
		obj  kind.Instance
		want string // empty: created
	}{
		"her own rights":      {ann, role("shop", "a", rule("pods", "get", "delete")), ""},
		"a role that she has": {ann, binding("shop", "b", "ClusterRole", "view", "bob"), ""},
		"not hers": {ann, role("shop", "c", rule("nodes", "get", "delete"), rule("pods", "get")),
			"roles.rbac.authorization.k8s.io \"c\" is forbidden: user \"ann\" (groups=[\"devs\"]) is attempting to grant RBAC permissions not currently held:\n{APIGroups:[\"\"], Resources:[\"nodes\"], Verbs:[\"get\" \"delete\"]}"},
		"cluster-admin in her namespace": {ann, binding("shop", "d", "ClusterRole", "cluster-admin", "ann"),
			"rolebindings.rbac.authorization.k8s.io \"d\" is forbidden: user \"ann\" (groups=[\"devs\"]) is attempting to grant RBAC permissions not currently held:\n{APIGroups:[\"*\"], Resources:[\"*\"], Verbs:[\"*\"]}\n{NonResourceURLs:[\"*\"], Verbs:[\"*\"]}"},
		"a role that is not there": {ann, binding("shop", "e", "Role", "gone", "ann"), `rolebindings.rbac.authorization.k8s.io "gone" not found`},
		"a rule of others' rules":  {ben, collects, `clusterroles.rbac.authorization.k8s.io "collects" is forbidden: must have cluster-admin privileges to use the aggregationRule`},
		"allowed to bind":          {eve, binding("", "f", "ClusterRole", "cluster-admin", "bob"), ""},
		"allowed to escalate":      {eve, role("", "g", rule("*", "*")), ""},
		"a master":                 {admin, role("", "h", rule("*", "*")), ""},
	} {
		t.Run(name, func(t *testing.T) {
			err := create(tc.by, tc.obj)
			if tc.want == "" {
				require.NoError(t, err)
			} else {
				require.EqualError(t, err, tc.want)
			}
		})
	}
	patch := func(user authn.User, data string) error {
		_, err := client.For(s.Client(user), kind.ClusterRole).Patch(t.Context(), "", "cluster-admin", types.MergePatchType, []byte(data))
		return err
	}
	require.NoError(t, patch(ben, `{"metadata":{"finalizers":["example.com/x"]}}`), "what the garbage collector changes needs no rights")
	require.True(t, apierrors.IsForbidden(patch(ben, `{"metadata":{"labels":{"a":"b"}}}`)))
	require.NoError(t, patch(eve, `{"metadata":{"labels":{"a":"b"}}}`))
	for _, field := range []string{"uid", "resourceVersion", "creationTimestamp"} {
		require.True(t, apierrors.IsForbidden(patch(ben, `{"metadata":{"`+field+`":null}}`)), "a write without the %s is a change", field)
	}

	byName := rbacv1.PolicyRule{APIGroups: []string{rbacv1.GroupName}, Resources: []string{"clusterroles"}, Verbs: []string{"escalate"}}
	byName.ResourceNames = []string{"put", "applied"}
	require.NoError(t, create(admin, role("", "by-name", byName)))
	require.NoError(t, create(admin, binding("", "by-name", "ClusterRole", "by-name", "ben")))
	require.True(t, apierrors.IsForbidden(create(ben, role("", "put", rule("*", "*")))), "the URL of a POST has no name")
	roles := client.For(s.Client(ben), kind.ClusterRole)
	_, err := roles.Update(t.Context(), role("", "put", rule("*", "*")).(*rbacv1.ClusterRole))
	require.NoError(t, err)
	_, err = s.Client(ben).Do(t.Context(), &client.Request{
		Verb: client.Patch, Kind: kind.ClusterRole.Kind(), Name: "applied", PatchType: types.ApplyYAMLPatchType, FieldManager: "ben",
		PatchData: []byte(`{"apiVersion":"rbac.authorization.k8s.io/v1","kind":"ClusterRole","metadata":{"name":"applied"},
			"rules":[{"apiGroups":[""],"resources":["*"],"verbs":["*"]}]}`),
	})
	require.NoError(t, err)
}
