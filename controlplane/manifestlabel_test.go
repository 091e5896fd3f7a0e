package controlplane_test

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
)

func TestManifestRevokesABindingThatHasLostItsLabel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newReleases(t)
		r.deploy(first, clusterBinding("replaced", "cluster-admin", "ann")+clusterBinding("exempt", "cluster-admin", "bob"))
		for name, labels := range map[string]map[string]string{"replaced": nil, "exempt": {"keelson.dev/manifest": "false"}} {
			bindings := client.For(r.client(), kind.ClusterRoleBinding)
			binding, err := bindings.Get(t.Context(), "", name)
			require.NoError(t, err)
			binding = binding.DeepCopy()
			binding.Labels = labels
			_, err = bindings.Update(t.Context(), binding)
			require.NoError(t, err)
		}
		r.deploy(first, "")
		r.requireReaders("bob")
	})
}

// recreate is kubectl replace --force, with the given labels.
func (r *releases) recreate(k *kind.Kind, name string, labels map[string]string) {
	objects := client.For(r.client(), kind.Untyped(k))
	live, err := objects.Get(r.t.Context(), "", name)
	require.NoError(r.t, err)
	require.NoError(r.t, objects.Delete(r.t.Context(), "", name))
	successor := k.Copy(live)
	successor.SetUID("")
	successor.SetResourceVersion("")
	successor.SetManagedFields(nil)
	successor.SetLabels(labels)
	_, err = objects.Create(r.t.Context(), successor, client.ManagedBy("kubectl-replace"))
	require.NoError(r.t, err)
}

func TestManifestRevokesWhatWasReplacedByForce(t *testing.T) {
	role, binding := clusterRole("staff", "", secretRules), clusterBinding("staff", "staff", "ann")
	labeled := map[string]string{"keelson.dev/manifest": "true"}
	for name, c := range map[string]struct {
		labels  map[string]string
		after   string
		readers []string
	}{
		"role":                    {labels: labeled, after: binding},
		"binding":                 {labels: labeled, after: role},
		"role without label":      {after: binding},
		"subjects without label":  {after: role + clusterBinding("staff", "staff")},
		"exempt by another label": {labels: map[string]string{"keelson.dev/manifest": "false"}, readers: []string{"ann"}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newReleases(t)
				r.deploy(first, role+binding)
				r.recreate(kind.ClusterRole.Kind(), "staff", c.labels)
				r.recreate(kind.ClusterRoleBinding.Kind(), "staff", c.labels)
				r.deploy(first, c.after)
				r.requireReaders(c.readers...)
				require.NoError(t, r.planes[first].Health())
			})
		})
	}
}

func TestManifestRevokesALaterNamesakeOnlyIfItHasTheLabel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newReleases(t)
		own, restored := clusterBinding("own", "cluster-admin", "ann"), clusterBinding("restored", "cluster-admin", "bob")
		r.deploy(first, own+restored)
		for _, name := range []string{"own", "restored"} {
			require.NoError(t, client.For(r.client(), kind.ClusterRoleBinding).Delete(t.Context(), "", name))
		}
		r.deploy(first, "")
		r.write(own + strings.Replace(restored, "labels: {", `labels: {keelson.dev/manifest: "true"`, 1))
		r.deploy(first, "")
		r.requireReaders("ann")
	})
}

func TestManifestLogsOnlyRealRevocations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newReleases(t)
		core, logs := observer.New(zap.WarnLevel)
		r.adjust = func(_ string, cfg *controlplane.Config) { cfg.Manifest, cfg.Logger = r.manifest, zap.New(core) }
		staff := clusterBinding("staff", "cluster-admin", "ann")
		r.deploy(first, staff)
		r.deploy(first, "")
		r.write(staff)
		r.deploy(first, "")
		r.requireReaders("ann")
		require.Equal(t, 1, logs.FilterMessageSnippet("revoked the permissions").Len())
	})
}

func TestManifestLeavesACopyWithManagedFields(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newReleases(t)
		staff := clusterBinding("staff", "cluster-admin", "ann")
		r.deploy(first, staff)
		bindings := client.For(r.client(), kind.ClusterRoleBinding)
		binding, err := bindings.Get(t.Context(), "", "staff")
		require.NoError(t, err)
		binding = binding.DeepCopy()
		binding.Name, binding.UID, binding.ResourceVersion, binding.Subjects[0].Name = "copy", "", "", "bob"
		_, err = bindings.Create(t.Context(), binding)
		require.NoError(t, err)
		r.deploy(first, staff)
		r.requireReaders("ann", "bob")
	})
}
