package controlplane_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	rbacv1 "k8s.io/api/rbac/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/store"
)

const (
	rbacObject  = "---\napiVersion: rbac.authorization.k8s.io/v1\nkind: %s\nmetadata: {name: %s, labels: {%s}}\n%s\n"
	secretRules = `rules: [{apiGroups: [""], resources: [secrets], verbs: [list]}]`
	aggregation = `aggregationRule: {clusterRoleSelectors: [{matchLabels: {staff: "true"}}]}`
)

func clusterRole(name, labels, body string) string {
	return fmt.Sprintf(rbacObject, "ClusterRole", name, labels, body)
}

func clusterBinding(name, role string, users ...string) string {
	body := "roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: " + role + "}"
	if len(users) > 0 {
		body += "\nsubjects:"
	}
	for _, user := range users {
		body += "\n- {apiGroup: rbac.authorization.k8s.io, kind: User, name: " + user + "}"
	}
	return fmt.Sprintf(rbacObject, "ClusterRoleBinding", name, "", body)
}

func settingsMap(data string) string {
	return "---\n{apiVersion: v1, kind: ConfigMap, metadata: {name: settings, labels: {}}, data: {" + data + "}}\n"
}

// releases runs the releases of an application, which differ in their manifests.
type releases struct {
	*fleet
	manifest string
	plugins  []admission.Plugin
}

func newReleases(t *testing.T) *releases {
	r := &releases{fleet: newFleet(t)}
	r.adjust = func(_ string, cfg *controlplane.Config) { cfg.Manifest, cfg.Admission = r.manifest, r.plugins }
	return r
}

// deploy starts or restarts a member with a manifest.
func (r *releases) deploy(host, manifest string) {
	r.t.Helper()
	if p := r.planes[host]; p != nil {
		require.NoError(r.t, p.stop())
	}
	r.manifest = manifest
	require.NoError(r.t, r.start(host, controlplane.JoinConfig{}).ready())
	time.Sleep(15 * time.Second)
}

func (r *releases) client() client.Client { return r.planes[first].Client() }

// write is what kubectl create, edit and apply do: an update that a field manager records.
func (r *releases) write(manifest string) {
	_, err := client.Apply(r.t.Context(), r.client(), r.planes[first].Kinds(), []byte(manifest), client.ManagedBy("kubectl"))
	require.NoError(r.t, err)
	time.Sleep(2 * time.Second)
}

func (r *releases) applyAs(manager, manifest string) {
	objects, sources, err := r.planes[first].Kinds().DecodePartial([]byte(manifest))
	require.NoError(r.t, err)
	for i, o := range objects {
		namespace := map[bool]string{true: "default"}[o.Kind.Namespaced]
		_, err := client.For(r.client(), kind.Untyped(o.Kind)).Patch(r.t.Context(), namespace, o.Object.GetName(),
			types.ApplyYAMLPatchType, sources[i], client.ManagedBy(manager), client.Force())
		require.NoError(r.t, err)
	}
	time.Sleep(2 * time.Second)
}

// applyReleased applies a manifest as release 3444bd18 does.
func (r *releases) applyReleased(manifest string) {
	r.applyAs("keelson-manifest", strings.ReplaceAll(manifest, "labels: {", `labels: {keelson.dev/manifest: "true", `))
}

// requireReaders checks which of the users ann and bob may list Secrets.
func (r *releases) requireReaders(want ...string) {
	r.t.Helper()
	for _, user := range []string{"ann", "bob"} {
		secrets := client.For(r.planes[first].ClientFor(authn.User{Name: user}), kind.Secret)
		_, err := secrets.List(r.t.Context(), client.InNamespace("default"))
		require.Equal(r.t, slices.Contains(want, user), err == nil, "%s: %v", user, err)
	}
}

func (r *releases) settings() map[string]string {
	m, err := client.For(r.client(), kind.ConfigMap).Get(r.t.Context(), "default", "settings")
	require.NoError(r.t, err)
	return m.Data
}

func TestManifestRevokesWhatItNoLongerGrants(t *testing.T) {
	staff := clusterBinding("staff", "staff", "ann")
	plain := clusterRole("staff", "", secretRules)
	part := clusterRole("part", `staff: "true"`, secretRules)
	aggregated := clusterRole("staff", "", aggregation)
	local := strings.NewReplacer("ClusterRole", "Role").Replace(plain + staff)
	changes := map[string]struct{ before, after string }{
		"subjects":         {before: plain + staff, after: plain + clusterBinding("staff", "staff")},
		"rules":            {before: plain + staff, after: clusterRole("staff", "", "") + staff},
		"label":            {before: aggregated + part + staff, after: aggregated + clusterRole("part", "", secretRules) + staff},
		"aggregation rule": {before: aggregated + part + staff, after: clusterRole("staff", "", "") + part + staff},
		"removed role":     {before: plain + staff, after: staff},
		"removed part":     {before: aggregated + part + staff, after: aggregated + staff},
		"renamed binding":  {before: plain + staff, after: plain + clusterBinding("other", "staff")},
		"empty manifest":   {before: local, after: ""},
	}
	histories := map[string]func(r *releases, before, after string){
		"created": func(r *releases, before, _ string) {
			r.write(before)
			r.deploy(first, before)
		},
		"applied by another manager later": func(r *releases, before, _ string) {
			r.deploy(first, before)
			r.applyAs("gitops", before)
		},
		"adopted by 3444bd18": func(r *releases, before, _ string) {
			r.applyAs("gitops", before)
			r.applyReleased(before)
		},
		"left behind by 3444bd18": func(r *releases, before, after string) {
			r.write(before)
			r.applyReleased(before)
			r.applyReleased(after)
		},
	}
	for name, change := range changes {
		for history, prepare := range histories {
			t.Run(name+"/"+history, func(t *testing.T) {
				if history != "created" && name != "subjects" {
					testenv.Long(t)
				}
				synctest.Test(t, func(t *testing.T) {
					r := newReleases(t)
					r.deploy(first, "")
					prepare(r, change.before, change.after)
					r.requireReaders("ann")
					r.deploy(first, change.after)
					r.requireReaders()
					require.NoError(t, r.planes[first].Health())
					r.deploy(first, change.before)
					r.requireReaders("ann")
				})
			})
		}
	}
}

func TestManifestRemovesOnlyItsOwnFields(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newReleases(t)
		r.deploy(first, "")
		r.write(settingsMap("shared: a, theirs: a"))
		r.applyReleased(clusterBinding("open", "cluster-admin"))
		r.write(clusterBinding("open", "cluster-admin", "bob"))
		open := clusterBinding("open", "cluster-admin")
		r.deploy(first, settingsMap("shared: a, edited: a, kept: a")+clusterBinding("staff", "cluster-admin", "ann")+open)
		r.write(settingsMap("edited: b, added: b") + clusterBinding("staff", "cluster-admin", "ann", "eve"))
		r.requireReaders("ann", "bob")

		r.deploy(first, settingsMap("kept: a")+clusterBinding("staff", "cluster-admin")+open)
		want := map[string]string{"kept": "a", "theirs": "a", "added": "b"}
		require.Equal(t, want, r.settings())
		r.requireReaders("bob")

		r.deploy(first, "")
		require.Equal(t, want, r.settings(), "an object that is no role or binding stays as it is")
	})
}

func TestManifestLeavesDefaultsAndCopies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newReleases(t)
		r.deploy(first, clusterBinding("cluster-admin", "cluster-admin", "ann")+clusterRole("cluster-admin", "team: a", ""))
		r.write(strings.Replace(clusterBinding("copy", "cluster-admin", "bob"), "labels: {", `labels: {keelson.dev/manifest: "true"`, 1))
		r.deploy(first, "")
		r.requireReaders("bob")
		binding, err := client.For(r.client(), kind.ClusterRoleBinding).Get(t.Context(), "", "cluster-admin")
		require.NoError(t, err)
		require.Len(t, binding.Subjects, 1)
		require.Equal(t, authn.GroupMasters, binding.Subjects[0].Name)
	})
}

func TestManifestRestoresTheDefaultsThatItNoLongerDeclares(t *testing.T) {
	const selector = `aggregationRule: {clusterRoleSelectors: [{matchLabels: {rbac.authorization.k8s.io/aggregate-to-view: "true"}}]}`
	declared := clusterRole("view", `rbac.authorization.k8s.io/aggregate-to-edit: "true"`, selector) +
		clusterRole("system:basic-user", "", secretRules) + clusterBinding("system:discovery", "system:discovery", "ann")
	bare := clusterRole("view", "", "") + clusterRole("system:basic-user", "", "") + clusterBinding("system:discovery", "system:discovery")
	for name, after := range map[string]string{"objects": "", "fields": bare} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newReleases(t)
				grants := func() (all []any) {
					for _, name := range []string{"view", "edit", "system:basic-user"} {
						role, err := client.For(r.client(), kind.ClusterRole).Get(t.Context(), "", name)
						require.NoError(t, err)
						all = append(all, role.AggregationRule, role.Rules, role.Labels["rbac.authorization.k8s.io/aggregate-to-edit"])
					}
					binding, err := client.For(r.client(), kind.ClusterRoleBinding).Get(t.Context(), "", "system:discovery")
					require.NoError(t, err)
					return append(all, binding.Subjects)
				}
				r.deploy(first, "")
				defaults := grants()
				r.applyReleased(bare)
				for _, manifest := range []string{bare, declared, after} {
					r.deploy(first, manifest)
					require.NoError(t, r.planes[first].Health())
					if manifest != declared {
						require.Equal(t, defaults, grants())
					}
				}
			})
		})
	}
}

func TestManifestRenamesABindingWithoutAGap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newReleases(t)
		r.plugins = []admission.Plugin{{Name: "slow", Validate: func(_ context.Context, req *admission.Request) error {
			if req.Name == "new" && req.Verb != client.Delete {
				time.Sleep(25 * time.Second)
			}
			return nil
		}}}
		r.deploy(first, clusterBinding("old", "cluster-admin", "ann", "bob"))
		r.deploy(first, clusterBinding("new", "cluster-admin", "ann"))
		r.requireReaders("ann", "bob")
		time.Sleep(time.Minute)
		r.requireReaders("ann")
	})
}

func TestManifestRevokesAfterTheRollbackOfAFirstManifest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newReleases(t)
		r.startThree()
		r.deploy("b", clusterBinding("staff", "cluster-admin", "ann"))
		r.requireReaders("ann")
		r.deploy("b", "")
		r.requireReaders()
	})
}

func TestManifestEndsAnAggregationThatIsUnderWay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newReleases(t)
		staff, part := clusterBinding("staff", "staff", "ann"), clusterRole("part", `staff: "true"`, secretRules)
		r.deploy(first, clusterRole("staff", "", aggregation)+staff)
		r.plugins = []admission.Plugin{{Name: "slow", Validate: func(_ context.Context, req *admission.Request) error {
			if role, ok := req.Object.(*rbacv1.ClusterRole); ok && role.Name == "staff" && len(role.Rules) > 0 {
				time.Sleep(10 * time.Second) // the controller's write
			} else if req.Name == "pause" {
				time.Sleep(5 * time.Second)
			}
			return nil
		}}}
		r.deploy(first, part+clusterRole("pause", "", "")+clusterRole("staff", "", "")+staff)
		time.Sleep(time.Minute)
		r.requireReaders()
	})
}

func TestManifestReplacesABindingForAnotherRole(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newReleases(t)
		var interrupted atomic.Bool
		r.plugins = []admission.Plugin{{Name: "interrupt", Validate: func(_ context.Context, req *admission.Request) error {
			if interrupted.Load() && req.Name == "staff" && req.Verb == client.Create {
				return errors.New("interrupted")
			}
			return nil
		}}}
		bindings := func() client.Typed[kind.Instance] {
			return client.For(r.client(), kind.Untyped(kind.ClusterRoleBinding.Kind()))
		}
		patch := func(metadata string) {
			_, err := bindings().Patch(t.Context(), "", "staff", types.MergePatchType, []byte(`{"metadata": `+metadata+`}`))
			require.NoError(t, err)
		}
		reader := clusterRole("reader", "", secretRules)
		r.deploy(first, clusterBinding("staff", "cluster-admin", "ann"))
		patch(`{"labels": {"team": "a"}}`)

		r.deploy(first, clusterBinding("staff", `".."`, "bob"))
		r.requireReaders("ann")
		require.ErrorContains(t, r.planes[first].Health(), "roleRef.name")

		r.deploy(first, reader+clusterBinding("staff", "reader", "bob"))
		r.requireReaders("bob")
		require.NoError(t, r.planes[first].Health())
		binding, err := bindings().Get(t.Context(), "", "staff")
		require.NoError(t, err)
		require.Equal(t, "a", binding.GetLabels()["team"])

		t.Log("the member stops between the deletion and the creation")
		interrupted.Store(true)
		r.deploy(first, clusterBinding("staff", "cluster-admin", "ann"))
		r.requireReaders()
		interrupted.Store(false)
		r.deploy(first, clusterBinding("staff", "cluster-admin", "ann"))
		r.requireReaders("ann")

		t.Log("a finalizer delays the deletion")
		patch(`{"finalizers": ["example.com/hold"]}`)
		r.deploy(first, reader+clusterBinding("staff", "reader", "bob"))
		r.requireReaders()
		require.ErrorContains(t, r.planes[first].Health(), "being deleted")
		patch(`{"finalizers": null}`)
		time.Sleep(time.Minute)
		r.requireReaders("bob")
	})
}

func TestManifestReportsAnImmutableField(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const secret = "{apiVersion: v1, kind: Secret, metadata: {name: key}, stringData: {a: b}, type: example.com/%s}\n"
		r := newReleases(t)
		r.deploy(first, fmt.Sprintf(secret, "old")+clusterBinding("staff", "cluster-admin", "ann"))
		r.deploy(first, fmt.Sprintf(secret, "new"))
		require.Regexp(t, "secrets default/key: .*type: .*immutable.*delete the object", r.planes[first].Health())
		r.requireReaders()
	})
}

func TestManifestGrantsLastUntilNoMemberDeclaresThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newReleases(t)
		v1, v2 := clusterBinding("v1", "cluster-admin", "ann"), clusterBinding("v2", "cluster-admin", "bob")
		r.manifest = v1
		r.startThree()
		r.deploy("b", v2)
		r.deploy("c", v1)
		r.deploy("c", v2)
		r.requireReaders("ann", "bob")
		require.NoError(t, r.planes["c"].Health())
		r.deploy(first, v2)
		r.requireReaders("bob")

		t.Log("a rollback, during which a member is lost")
		r.deploy(first, v1)
		r.deploy("b", "")
		r.requireReaders("ann", "bob")
		require.NoError(t, r.planes["c"].stop())
		time.Sleep(10 * time.Second)
		require.NoError(t, r.planes[first].RemoveMember(t.Context(), "c"))
		time.Sleep(2 * time.Minute)
		r.requireReaders("ann")
	})
}

func TestManifestGrantsWaitForAMemberOfAnEarlierRelease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newReleases(t)
		r.startThree()
		r.applyReleased(clusterBinding("v1", "cluster-admin", "ann"))
		st, err := r.planes[first].Store(t.Context())
		require.NoError(t, err)
		deleted, err := st.Delete(t.Context(), store.DeleteRequest{Key: []byte("/keelson/manifest/members/c")})
		require.NoError(t, err)
		require.EqualValues(t, 1, deleted.Deleted, "release 3444bd18 writes no such record")
		r.deploy(first, "")
		r.requireReaders("ann")
		r.deploy("c", "")
		r.requireReaders()
	})
}
