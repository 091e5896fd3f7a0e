package e2e_test

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	storagemigrationv1 "k8s.io/api/storagemigration/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/crd"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/store"
)

// releases are the versions that an application knows at each start, the stored one first.
var releases = [][]string{
	{"v1alpha1"},
	{"v1beta1", "v1alpha1"},
	{"v1", "v1beta1", "v1alpha1"}, // and a migration that is interrupted
	{"v1", "v1beta1", "v1alpha1"},
	{"v1"},
	{"v1"},
}

const (
	shipGroup = "sea.example.com"
	ships     = 20
	sailors   = 60 // of each ship
)

// The specs of ships and sailors in the versions of an application's own kinds.
type (
	alphaSpec struct {
		Size string `json:"size"`
	}
	betaSpec struct {
		Size int `json:"size"`
	}
	stableSpec struct {
		Measure int `json:"measure"`
	}
	noStatus struct{}

	alphaObject  = kind.Object[alphaSpec, noStatus]
	betaObject   = kind.Object[betaSpec, noStatus]
	stableObject = kind.Object[stableSpec, noStatus]
)

// ownKinds is one kind in the versions of a release.
func ownKinds(name string, versions []string) []*kind.Kind {
	alpha := kind.Must(kind.Define[alphaSpec, noStatus](shipGroup+"/v1alpha1", name))
	beta := kind.Must(kind.Define[betaSpec, noStatus](shipGroup+"/v1beta1", name))
	stable := kind.Must(kind.Define[stableSpec, noStatus](shipGroup+"/v1", name))
	switch {
	case versions[0] == "v1alpha1":
		return []*kind.Kind{alpha.Kind()}
	case versions[0] == "v1beta1":
		return []*kind.Kind{beta.Kind(), alpha.Version(kind.Conversions(beta,
			func(a *alphaObject) (*betaObject, error) {
				size, err := strconv.Atoi(a.Spec.Size)
				return &betaObject{ObjectMeta: a.ObjectMeta, Spec: betaSpec{size}}, err
			},
			func(b *betaObject) (*alphaObject, error) {
				return &alphaObject{ObjectMeta: b.ObjectMeta, Spec: alphaSpec{strconv.Itoa(b.Spec.Size)}}, nil
			})).Kind()}
	case len(versions) == 1:
		return []*kind.Kind{stable.Kind()}
	}
	return []*kind.Kind{
		stable.Kind(),
		beta.Version(kind.Conversions(stable,
			func(b *betaObject) (*stableObject, error) {
				return &stableObject{ObjectMeta: b.ObjectMeta, Spec: stableSpec{b.Spec.Size}}, nil
			},
			func(s *stableObject) (*betaObject, error) {
				return &betaObject{ObjectMeta: s.ObjectMeta, Spec: betaSpec{s.Spec.Measure}}, nil
			})).Kind(),
		alpha.Version(kind.Conversions(stable,
			func(a *alphaObject) (*stableObject, error) {
				size, err := strconv.Atoi(a.Spec.Size)
				return &stableObject{ObjectMeta: a.ObjectMeta, Spec: stableSpec{size}}, err
			},
			func(s *stableObject) (*alphaObject, error) {
				return &alphaObject{ObjectMeta: s.ObjectMeta, Spec: alphaSpec{strconv.Itoa(s.Spec.Measure)}}, nil
			})).Kind(),
	}
}

// definitionOf is the same kind as a CustomResourceDefinition. Its versions have the same fields, since they are not converted.
func definitionOf(name string, versions []string) string {
	var all []string
	for i, v := range versions {
		all = append(all, fmt.Sprintf(
			`{name: %s, served: true, storage: %t, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {size: {type: integer}}}}}}}`, v, i == 0))
	}
	return fmt.Sprintf(`
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: %[1]ss.%[2]s}
spec: {group: %[2]s, scope: Namespaced, names: {plural: %[1]ss, kind: %[3]s}, versions: [%[4]s]}
`, strings.ToLower(name), shipGroup, name, strings.Join(all, ", "))
}

// seafaring is the application at one of its starts.
type seafaring struct {
	*testing.T
	cluster  *keelson.Cluster
	custom   bool // its kinds are defined by CRDs
	versions []string
}

// kind returns a version of a kind.
func (s seafaring) kind(name, version string) *kind.Kind {
	s.Helper()
	k, ok := s.cluster.Kinds().ByKind(schema.GroupVersionKind{Group: shipGroup, Version: version, Kind: name})
	require.True(s, ok, "%s %s", version, name)
	return k
}

// spec returns the spec of an object in a version.
func (s seafaring) spec(version string, size int) string {
	switch {
	case s.custom || version == "v1beta1":
		return fmt.Sprintf(`{"spec": {"size": %d}}`, size)
	case version == "v1alpha1":
		return fmt.Sprintf(`{"spec": {"size": "%d"}}`, size)
	}
	return fmt.Sprintf(`{"spec": {"measure": %d}}`, size)
}

// launch creates a ship with its sailors and a ConfigMap, all of which it owns, in the stored version.
func (s seafaring) launch(name string, size int) {
	s.Helper()
	create := func(k *kind.Kind, name string, owners ...metav1.OwnerReference) *client.Request {
		obj, err := k.DecodeJSON([]byte(s.spec(k.Version, size)), false)
		require.NoError(s, err)
		obj.SetNamespace("default")
		obj.SetName(name)
		obj.SetLabels(map[string]string{"made": k.Version})
		obj.SetOwnerReferences(owners)
		return client.For(s.cluster.Client(), kind.Untyped(k)).CreateRequest(obj)
	}
	ship := s.kind("Ship", s.versions[0])
	made, err := s.cluster.Client().Do(s.Context(), create(ship, name))
	require.NoError(s, err)
	owner := metav1.OwnerReference{APIVersion: ship.APIVersion(), Kind: ship.Name, Name: name, UID: made.Object.GetUID()}
	papers := configMap(name)
	papers.OwnerReferences = []metav1.OwnerReference{owner}
	reqs := []*client.Request{client.For(s.cluster.Client(), kind.ConfigMap).CreateRequest(papers)}
	for i := range sailors {
		reqs = append(reqs, create(s.kind("Sailor", s.versions[0]), fmt.Sprintf("%s-%d", name, i), owner))
	}
	_, err = client.Transact(s.Context(), s.cluster.Client(), reqs...)
	require.NoError(s, err)
}

// sink deletes a ship and waits until the garbage collector has deleted its dependents.
func (s seafaring) sink(name string) {
	s.Helper()
	require.NoError(s, client.For(s.cluster.Client(), kind.Untyped(s.kind("Ship", s.versions[0]))).Delete(s.Context(), "default", name))
	require.Eventually(s, func() bool {
		for known := range s.everything() {
			if _, rest, _ := strings.Cut(known, "/"); rest == name || strings.HasPrefix(rest, name+"-") {
				return false
			}
		}
		return true
	}, 60e9, 5e7)
}

// everything returns the content of all objects, except their resourceVersion and the names of fields that differ between versions.
func (s seafaring) everything() map[string]any {
	s.Helper()
	out := map[string]any{}
	for _, k := range []*kind.Kind{s.kind("Ship", s.versions[0]), s.kind("Sailor", s.versions[0]), kind.ConfigMap.Kind()} {
		page, err := client.For(s.cluster.Client(), kind.Untyped(k)).List(s.Context(), client.InNamespace("default"))
		require.NoError(s, err)
		for _, obj := range page.Items {
			all, err := k.EncodeMap(obj)
			require.NoError(s, err)
			about := all["metadata"].(map[string]any)
			delete(about, "resourceVersion")
			size := ""
			if spec, ok := all["spec"].(map[string]any); ok {
				for _, v := range spec {
					size = fmt.Sprint(v)
				}
			}
			out[k.Name+"/"+obj.GetName()] = []any{about, size}
		}
	}
	return out
}

// TestProgramsChangeTheirVersions takes an application through the life cycle of its kinds, with updates and garbage collection at each
// start. Nothing else may lose or change data.
func TestProgramsChangeTheirVersions(t *testing.T) {
	testenv.Long(t)
	t.Run("own kinds", func(t *testing.T) { changeVersions(t, false) })
	t.Run("definitions", func(t *testing.T) { changeVersions(t, true) })
}

func changeVersions(t *testing.T, custom bool) {
	dir := t.TempDir()
	var left map[string]any // by the previous run
	for run, versions := range releases {
		cfg := keelson.Config{DataDir: dir, Without: keelson.Scheduler}
		if !custom {
			cfg.Kinds = append(ownKinds("Ship", versions), ownKinds("Sailor", versions)...)
		}
		cluster, stop := startStoppable(t, cfg)
		require.NoError(t, cluster.Ready(t.Context()))
		s := seafaring{t, cluster, custom, versions}
		if custom {
			_, err := client.Apply(t.Context(), cluster.Client(), cluster.Kinds(), []byte(definitionOf("Ship", versions)+"---"+definitionOf("Sailor", versions)))
			require.NoError(t, err, "a version may go when nothing is stored in it")
			require.Eventually(t, func() bool { return served(cluster, "Ship", versions[0]) && served(cluster, "Sailor", versions[0]) }, 60e9, 1e7)
		}
		if run > 0 {
			require.Equal(t, left, s.everything(), "start %d", run)
		}
		switch run {
		case 0:
			for i := range ships {
				s.launch(fmt.Sprintf("ship%d", i), i)
			}
		case 2:
			s.interrupt()
		case 3:
			s.finish()
		}
		if run == 2 || run == 3 {
			require.Equal(t, left, s.everything(), "a migration changes nothing")
		}
		for i, version := range versions { // each can still be written, in each version
			_, err := client.For(cluster.Client(), kind.Untyped(s.kind("Ship", version))).Patch(t.Context(), "default", fmt.Sprintf("ship%d", 10+i), types.MergePatchType, []byte(s.spec(version, 100*run+i)))
			require.NoError(t, err)
		}
		s.launch(fmt.Sprintf("later%d", run), run)
		s.sink(fmt.Sprintf("ship%d", run))
		left = s.everything()
		require.Equal(t, ships*(sailors+2), len(left)) // a failure of Len would print them all
		if custom && run == 2 {
			s.ask("Ship", "Sailor")
		}
		stop()
	}
}

func served(cluster *keelson.Cluster, name, version string) bool {
	_, ok := cluster.Kinds().ByKind(schema.GroupVersionKind{Group: shipGroup, Version: version, Kind: name})
	return ok
}

// interrupt begins to migrate the sailors, and stops early.
func (s seafaring) interrupt() {
	ctx, cancel := context.WithCancel(s.Context())
	defer cancel()
	first := -1
	m, err := s.cluster.Migrate(ctx, s.kind("Sailor", "v1"), func(m apiserver.Migration) {
		if first < 0 {
			first = m.Done
		} else {
			cancel()
		}
	})
	require.ErrorIs(s, err, context.Canceled)
	require.Zero(s, first)
	require.Positive(s, m.Done)
	require.Less(s, m.Done, m.Objects)
}

// ask requests the migration as a user does with kubectl. The next start comes before it is done.
func (s seafaring) ask(names ...string) {
	for _, name := range names {
		k := s.kind(name, "v1")
		asked := kind.StorageVersionMigration.New()
		asked.Name, asked.Spec.Resource = k.Plural, metav1.GroupResource{Group: k.Group, Resource: k.Plural}
		_, err := client.For(s.cluster.Client(), kind.StorageVersionMigration).Create(s.Context(), asked)
		require.NoError(s, err)
	}
}

// finish resumes the migration, by a call or through the earlier request.
func (s seafaring) finish() {
	for _, name := range []string{"Ship", "Sailor"} {
		k := s.kind(name, "v1beta1")
		if !s.custom {
			first := -1
			m, err := s.cluster.Migrate(s.Context(), k, func(m apiserver.Migration) {
				if first < 0 {
					first = m.Done
				}
			})
			require.NoError(s, err)
			require.Equal(s, m.Objects, m.Done)
			require.Positive(s, first, "what was written before")
			continue
		}
		require.Eventually(s, func() bool {
			m, err := client.For(s.cluster.Client(), kind.StorageVersionMigration).Get(s.Context(), "", k.Plural)
			require.NoError(s, err)
			require.False(s, meta.IsStatusConditionTrue(m.Status.Conditions, string(storagemigrationv1.MigrationFailed)), "%v", m.Status)
			return meta.IsStatusConditionTrue(m.Status.Conditions, string(storagemigrationv1.MigrationSucceeded))
		}, 60e9, 5e7)
		d, err := client.For(s.cluster.Client(), crd.Type()).Get(s.Context(), "", k.String())
		require.NoError(s, err)
		require.Equal(s, []string{"v1"}, d.Status.StoredVersions)
	}
}

// TestMigrateOutlivesItsLeader stops the leading control plane in the middle of a migration that both a call and a StorageVersionMigration
// have requested.
func TestMigrateOutlivesItsLeader(t *testing.T) {
	testenv.Long(t)
	synctest.Test(t, func(t *testing.T) {
		const objects = 1600
		kinds := ownKinds("Ship", releases[2])
		clusters, stops := startMembers(t, func(string) keelson.Config { return keelson.Config{Kinds: kinds, Without: keelson.Scheduler} })
		<-time.After(time.Minute)
		leader := leading(t, clusters["a"])
		other := names[0]
		if other == leader {
			other = names[1]
		}
		cluster := clusters[other]
		st, err := cluster.Store(t.Context())
		require.NoError(t, err)
		var ops []store.Op
		for i := range objects { // as an earlier release stored them
			ops = append(ops, store.Op{Put: &store.PutRequest{
				Key: fmt.Appendf(nil, "/registry/%s/ships/default/s%d", shipGroup, i),
				Value: fmt.Appendf(nil, `{"apiVersion": "%s/v1alpha1", "kind": "Ship", "metadata": {"namespace": "default", "name": "s%d", "uid": "%d"}, "spec": {"size": "%d"}}`,
					shipGroup, i, i, i),
			}})
		}
		for some := range slices.Chunk(ops, 100) {
			_, err := st.Txn(t.Context(), store.Txn{Then: some})
			require.NoError(t, err)
		}

		s := seafaring{t, cluster, true, releases[2]}
		s.ask("Ship")
		stopped := false
		m, err := cluster.Migrate(t.Context(), kinds[0], func(m apiserver.Migration) {
			if !stopped {
				stopped = true
				stops[leader]()
				delete(stops, leader)
			}
		})
		require.NoError(t, err)
		require.Equal(t, m.Objects, m.Done)
		<-time.After(10 * time.Minute)
		asked, err := client.For(cluster.Client(), kind.StorageVersionMigration).Get(t.Context(), "", "ships")
		require.NoError(t, err)
		require.True(t, meta.IsStatusConditionTrue(asked.Status.Conditions, string(storagemigrationv1.MigrationSucceeded)), "%v", asked.Status)
		require.NotEqual(t, leader, leading(t, cluster))
		res, err := st.Range(t.Context(), store.RangeRequest{Key: []byte("/registry/" + shipGroup), End: store.PrefixEnd([]byte("/registry/" + shipGroup))})
		require.NoError(t, err)
		require.Len(t, res.KVs, objects)
		for _, kv := range res.KVs {
			_, err := kinds[0].Decode(kv.Value)
			require.NoError(t, err, "it is stored in today's version")
		}
		for _, stop := range stops {
			stop()
		}
	})
}

func storeKey(name string) store.Key {
	return store.Key{ID: name, Secret: []byte(strings.Repeat(name[:1], store.KeySize))}
}

// TestMigrateRetiresKeys changes the encryption key of the files. After a migration, the old key can be removed.
func TestMigrateRetiresKeys(t *testing.T) {
	cfg := keelson.Config{DataDir: t.TempDir(), Keys: store.StaticKeys{storeKey("old")}, Without: keelson.Controllers | keelson.Scheduler}
	cluster, stop := startStoppable(t, cfg)
	_, err := client.For(cluster.Client(), kind.ConfigMap).Create(t.Context(), configMap("a"))
	require.NoError(t, err)
	stop()

	cfg.Keys = store.StaticKeys{storeKey("new"), storeKey("old")}
	cluster, stop = startStoppable(t, cfg)
	_, err = cluster.Migrate(t.Context(), kind.Secret.Kind())
	require.NoError(t, err)
	stop()

	cfg.Keys = store.StaticKeys{storeKey("new")}
	_, err = client.For(start(t, cfg).Client(), kind.ConfigMap).Get(t.Context(), "default", "a")
	require.NoError(t, err)
}

// TestMigrationRetiresKeysOfMembers is the same for three control planes, using only the API, as kubectl does.
func TestMigrationRetiresKeysOfMembers(t *testing.T) {
	testenv.Long(t)
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		run := func(keys store.StaticKeys) (clusters []*keelson.Cluster, stop func()) {
			var stops []func()
			for _, cfg := range releasedClusters(dir)["members"] {
				cfg.Keys, cfg.Listen, cfg.Without = keys, "", keelson.Scheduler
				cluster, stop := startStoppable(t, cfg)
				clusters, stops = append(clusters, cluster), append(stops, stop)
			}
			for _, cluster := range clusters {
				require.NoError(t, cluster.Ready(t.Context()))
			}
			return clusters, func() {
				for _, stop := range stops {
					stop()
				}
			}
		}
		_, stop := run(store.StaticKeys{storeKey("old")})
		stop()
		clusters, stop := run(store.StaticKeys{storeKey("new"), storeKey("old")})
		asked := kind.StorageVersionMigration.New()
		asked.Name, asked.Spec.Resource.Resource = "secrets", "secrets"
		_, err := client.For(clusters[0].Client(), kind.StorageVersionMigration).Create(t.Context(), asked)
		require.NoError(t, err)
		for _, cluster := range clusters {
			st, err := cluster.Store(t.Context())
			require.NoError(t, err)
			require.Eventually(t, func() bool {
				former, err := st.FormerKeys(t.Context())
				require.NoError(t, err)
				return len(former) == 0
			}, 60e9, 5e7)
		}
		stop()
		_, stop = run(store.StaticKeys{storeKey("new")})
		stop()
	})
}
