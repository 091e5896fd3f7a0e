package app_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	rbacv1 "k8s.io/api/rbac/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/app"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/controlplane"
)

// permissions returns the verbs of a ClusterRole by resource.
func permissions(t *testing.T, fleet *agenttest.Fleet, name string) map[string]string {
	role, err := client.For(fleet.Client(), kind.ClusterRole).Get(t.Context(), "", name)
	require.NoError(t, err)
	verbs := map[string]string{}
	for _, rule := range role.Rules {
		if rule.APIGroups[0] == "example.com" {
			verbs[rule.Resources[0]] = strings.Join(rule.Verbs, " ")
		}
	}
	return verbs
}

func TestRolesFollowFromKinds(t *testing.T) {
	const read, edit = "get list watch", "get list watch create update patch delete deletecollection"
	base := app.Role("unused").CanRead(sites)
	_, _ = base.CanEdit(tasks), base.CanEdit(hosts)
	synctest.Test(t, func(t *testing.T) {
		fleet := agenttest.New(t, controlplane.Config{Parts: app.Parts{
			hostsPart, tasksPart, sites, base,
			app.Role("editor").CanEdit(sites, taskSets).AggregateTo("edit"),
			app.Role("logs").CanReadLogs(tasks),
			app.Role("exec").CanExec(tasks),
			app.Role("dial").CanDial(tasks).CanAccess(sites, "", "explain").CanAccess(sites, "status", "update"),
		}})
		fleet.Advance(time.Second)
		editor := map[string]string{"sites": edit, "tasksets": edit, "tasksets/scale": "get update patch"}
		for name, want := range map[string]map[string]string{
			"unused": {"sites": read},
			"editor": editor,
			"edit":   editor,
			"admin":  editor,
			"view":   {},
			"logs":   {"tasks": read, "tasksets": read, "tasks/log": "get"},
			"exec":   {"tasks": read, "tasksets": read, "tasks/exec": "create"},
			"dial":   {"tasks": read, "tasksets": read, "tasks/keelson-dial": "create", "sites": "explain", "sites/status": "update"},
		} {
			require.Equal(t, want, permissions(t, fleet, name), name)
		}
	})
}

func TestRolesAreGranted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fleet := agenttest.New(t, controlplane.Config{Parts: app.Parts{
			hostsPart, tasksPart.WithRun(succeed), sites,
			app.Role("tenant").CanEdit(sites).CanReadLogs(tasks),
			app.Role("reader").CanRead(sites).ForUsers("bob").ForGroups("auditors").ForAgents(hosts),
		}})
		machine := fleet.Join("a")
		runToEnd(t, fleet, tasks, "build", 1)
		binding := kind.RoleBinding.New()
		binding.Namespace, binding.Name = "default", "ann"
		binding.RoleRef = rbacv1.RoleRef{APIGroup: rbacv1.GroupName, Kind: "ClusterRole", Name: "tenant"}
		binding.Subjects = []rbacv1.Subject{{APIGroup: rbacv1.GroupName, Kind: rbacv1.UserKind, Name: "ann"}}
		_, err := client.For(fleet.Client(), kind.RoleBinding).Create(t.Context(), binding)
		require.NoError(t, err)

		ann := fleet.ControlPlane().ClientFor(authn.User{Name: "ann"})
		require.NoError(t, create(t, ann, sites, "shop", taskSpec{Script: "a"}))
		log, err := client.For(ann, tasks).Stream(t.Context(), "default", "build", "log", nil)
		require.NoError(t, err)
		require.NoError(t, log.Close())
		require.True(t, apierrors.IsForbidden(create(t, ann, tasks, "own", taskSpec{Script: "a"})))
		_, err = client.For(ann, sites).List(t.Context(), client.InNamespace("kube-system"))
		require.True(t, apierrors.IsForbidden(err), err)

		for _, reader := range []client.Client{
			fleet.ControlPlane().ClientFor(authn.User{Name: "bob"}),
			fleet.ControlPlane().ClientFor(authn.User{Name: "carol", Groups: []string{"auditors"}}),
			machine.Agent().Client(),
		} {
			page, err := client.For(reader, sites).List(t.Context())
			require.NoError(t, err)
			require.Len(t, page.Items, 1)
			require.True(t, apierrors.IsForbidden(create(t, reader, sites, "other", taskSpec{Script: "a"})))
		}
	})
}

func TestASubsetThatRBACCannotEnforceIsRejected(t *testing.T) {
	role, shop := app.Role("reader").ForUsers("ann"), app.Subset{Namespace: "shop"}
	for want, part := range map[string]app.RolePart{
		"the subset has all objects":    role.CanReadSubset(sites, app.Subset{}),
		"the list of Names is empty":    role.CanReadSubset(sites, app.Subset{Namespace: "shop", Names: []string{}}),
		`the Names are ["a" ""]`:        role.CanReadSubset(sites, app.Subset{Names: []string{"a", ""}}),
		`the Names are ["*"]`:           role.CanReadSubset(sites, app.Subset{Names: []string{"*"}}),
		`the Names are ["shop/a"]`:      role.CanReadSubset(sites, app.Subset{Names: []string{"shop/a"}}),
		`the Namespace is "*"`:          role.CanReadSubset(sites, app.Subset{Namespace: "*"}),
		"the kind is cluster-scoped":    role.CanReadSubset(kind.Namespace, shop),
		"without AggregateTo":           role.CanReadSubset(sites, shop).AggregateTo("view"),
		"leave the namespace to a Role": app.Role("unbound").CanReadSubset(sites, shop),
		"CanReadSubset: a kind is not":  role.CanReadSubset(nil, shop),
	} {
		_, err := controlplane.New(controlplane.Config{Parts: app.Parts{sites, part}})
		require.ErrorContains(t, err, want)
	}
}

func TestARoleReadsJoinTokensOnlyByName(t *testing.T) {
	role := app.Role("role")
	for _, part := range []app.RolePart{
		role.CanRead(kind.Secret).ForGroups("a"),
		role.CanEdit(kind.Secret).ForUsers("a"),
		role.CanAccess(kind.Secret, "", "*").ForAgents(hosts),
		role.CanAccess(kind.Secret, "", "patch").ForUsers("a"),
		role.CanAccess(kind.Secret, "", "deletecollection").ForUsers("a"),
		role.CanAccess(kind.Secret, "history", "get").ForUsers("a"),
	} {
		_, err := controlplane.New(controlplane.Config{Parts: app.Parts{hostsPart, tasksPart, part}})
		require.ErrorContains(t, err, "join tokens")
	}
	synctest.Test(t, func(t *testing.T) {
		agenttest.New(t, controlplane.Config{Parts: app.Parts{
			hostsPart, tasksPart,
			app.Role("system").CanReadSubset(kind.Secret, app.Subset{Namespace: "kube-system"}).ForUsers("a"),
			app.Role("named").CanReadSubset(kind.Secret, app.Subset{Names: []string{"key"}}).ForUsers("a"),
			app.Role("default").CanReadSubset(kind.Secret, app.Subset{Namespace: "default"}).ForUsers("a"),
			app.Role("create").CanAccess(kind.Secret, "", "create").ForUsers("a"),
			app.Role("tenant").CanEdit(kind.Secret),
			app.Role("tasks").CanRead(tasks).ForUsers("a"),
		}})
	})
}

func TestNarrowingARoleRevokesTheRest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, role := t.TempDir(), app.Role("reader").ForUsers("ann")
		readable := func(part app.RolePart) (namespaces []string) {
			cp, err := controlplane.New(controlplane.Config{DataDir: dir, Parts: app.Parts{part}, APIs: []string{"configmaps"}})
			require.NoError(t, err)
			ctx, stop := context.WithCancel(t.Context())
			stopped := make(chan error)
			go func() { stopped <- cp.Run(ctx) }()
			require.NoError(t, cp.Ready(ctx))
			time.Sleep(time.Second)
			for _, namespace := range []string{"default", "kube-public", "kube-system"} {
				_, err := client.For(cp.ClientFor(authn.User{Name: "ann"}), kind.ConfigMap).List(ctx, client.InNamespace(namespace))
				if !apierrors.IsForbidden(err) {
					namespaces = append(namespaces, namespace)
				}
			}
			stop()
			require.NoError(t, <-stopped)
			return namespaces
		}
		require.Len(t, readable(role.CanRead(kind.ConfigMap)), 3)
		require.Equal(t, []string{"default"}, readable(role.CanReadSubset(kind.ConfigMap, app.Subset{Namespace: "default"})))
		require.Equal(t, []string{"kube-public"}, readable(role.CanReadSubset(kind.ConfigMap, app.Subset{Namespace: "kube-public"})))
	})
}

func TestTheManifestCanCreateTheNamespaceOfASubset(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		role := app.Role("reader").CanReadSubset(kind.Secret, app.Subset{Namespace: "keys"}).ForUsers("ann")
		fleet := agenttest.New(t, controlplane.Config{
			Parts: app.Parts{hostsPart, tasksPart, role}, Manifest: "{apiVersion: v1, kind: Namespace, metadata: {name: keys}}",
		})
		ann := fleet.ControlPlane().ClientFor(authn.User{Name: "ann"})
		_, err := client.For(ann, kind.Secret).List(t.Context(), client.InNamespace("keys"))
		require.NoError(t, err)
	})
}
