package role

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

const roles = `
kind: ClusterRole
metadata: {name: manager}
rules:
- {apiGroups: [apps], resources: [deployments, "*/scale"], verbs: [list, update]}
- {apiGroups: [""], resources: [secrets], resourceNames: [key], verbs: [get]}
---
kind: ClusterRole
metadata: {name: editor}
rules: [{apiGroups: [example.com], resources: ["*"], verbs: ["*"]}]
---
kind: Role
metadata: {name: local}
rules: [{apiGroups: [""], resources: [configmaps], verbs: [list]}]
`

const bindings = `
---
{kind: ClusterRoleBinding, metadata: {name: a}, roleRef: {kind: ClusterRole, name: manager}}
---
{kind: RoleBinding, metadata: {name: b, namespace: team}, roleRef: {kind: ClusterRole, name: edit}}
`

func load(t *testing.T, manifest string) (*Role, error) {
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "role.yaml"), []byte(manifest), 0o600))
	return Load([]string{dir})
}

func TestUse(t *testing.T) {
	unbound, err := load(t, roles)
	require.NoError(t, err)
	bound, err := load(t, roles+bindings)
	require.NoError(t, err)
	for _, c := range []struct {
		Permission
		unbound, bound bool
	}{
		{Permission{Verb: "list", Group: "apps", Resource: "deployments"}, true, true},
		{Permission{Verb: "update", Group: "apps", Resource: "deployments", Subresource: "status"}, false, false},
		{Permission{Verb: "update", Group: "apps", Resource: "statefulsets", Subresource: "scale"}, true, true},
		{Permission{Verb: "get", Resource: "secrets", Namespace: "a", Name: "key"}, true, true},
		{Permission{Verb: "get", Resource: "secrets", Namespace: "a", Name: "other"}, false, false},
		{Permission{Verb: "delete", Group: "example.com", Resource: "caches"}, true, false},
		{Permission{Verb: "list", Resource: "configmaps", Namespace: "a"}, true, false},
		{Permission{Verb: "list", Resource: "configmaps"}, false, false},
		{Permission{Verb: "list", Resource: "pods", Namespace: "team"}, false, true}, // edit aggregates view
		{Permission{Verb: "create", Group: "authorization.k8s.io", Resource: "selfsubjectaccessreviews"}, true, true},
	} {
		require.Equal(t, c.unbound, unbound.Use(c.Permission), "%+v", c)
		require.Equal(t, c.bound, bound.Use(c.Permission), "%+v", c)
	}
	require.Equal(t, []string{"*.apps/scale (list)", "deployments.apps (update)"}, bound.Unused())
}

func TestLoadErrors(t *testing.T) {
	for manifest, want := range map[string]string{
		bindings:                           `refers to the ClusterRole "manager"`,
		"kind: Role\nrules: [{verb: [a]}]": `unknown field "rules[0].verb"`,
		"kind: ServiceAccount":             "has no object of the kinds ClusterRole",
	} {
		_, err := load(t, manifest)
		require.ErrorContains(t, err, want)
	}
}
