package vary

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/builtin"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

const workload = `{selector: {matchLabels: {app: a}}, template: {metadata: {labels: {app: a}}, spec: {
  volumes: [{name: v, emptyDir: {}}], containers: [{name: a, image: "a:1", volumeMounts: [{name: v, mountPath: /v}],
  resources: {requests: {cpu: 1, memory: 1Gi}, limits: {cpu: 1, memory: 4Gi}}, env: [{name: A, value: b}]}]}}}`

// builtIn returns a built-in kind and a valid object.
func builtIn(t *testing.T, name string) (*kind.Kind, Object) {
	spec := map[string]string{"Deployment": workload, "StatefulSet": workload, "Service": "{ports: [{port: 80}]}"}[name]
	kinds := builtin.Kinds()
	k := kinds[slices.IndexFunc(kinds, func(k *kind.Kind) bool { return k.Name == name })]
	return k, parse(t, "{apiVersion: "+k.APIVersion()+", kind: "+name+", metadata: {name: a, namespace: a}, spec: "+spec+"}")
}

func validate(k *kind.Kind, object any) error {
	obj, err := k.DecodeJSON([]byte(encode(object)), true)
	if err != nil {
		return err
	}
	k.Default(obj)
	return k.Validate(obj, nil).ToAggregate()
}

// TestKnownValuesAreValid puts each value wherever a built-in kind has its type.
func TestKnownValuesAreValid(t *testing.T) {
	table, err := loadTable()
	require.NoError(t, err)
	tried := map[string]bool{}
	for _, name := range []string{"Deployment", "StatefulSet", "Service"} {
		k, sample := builtIn(t, name)
		sample = with(sample, parse(t, strings.ReplaceAll(encode(sample["spec"]), `{"mountPath":"/v","name":"v"}`, "")), "spec").(Object)
		if name == "StatefulSet" {
			claim := parse(t, "{metadata: {name: c}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}")
			sample = with(sample, claim, "spec", "volumeClaimTemplates", item).(Object)
		}
		g := &generator{schema: schemaOf(t, k), table: table, sample: sample}
		var walk func(f field)
		walk = func(f field) {
			if f.path == "spec.template.spec.resources" {
				return // never set, as it must cover the containers' resources
			}
			partial := f.known != nil && (f.known.Type == "ObjectMeta" || f.known.Type == "Service")
			isKnown := f.known != nil || g.rule(f) != nil
			if isKnown && !partial && !f.isItem() {
				for _, c := range g.candidates(f, nil) {
					if c.origin == Derived {
						assert.NoError(t, validate(k, with(sample, c.value, f.steps...)), "%s: %v", f.path, c.value)
						tried[encode(c.value)], tried[encode(get(c.value, item))] = true, true
					}
				}
			}
			if f.known != nil && f.known.Type == "PersistentVolumeClaimSpec" {
				return
			}
			if g.value(f) != nil || strings.HasSuffix(f.path, "affinity") {
				for _, name := range keys(f.Properties) {
					walk(g.child(f, name))
				}
				if f.Items != nil {
					walk(g.child(f, item))
				}
			}
		}
		walk(g.child(field{node: g.schema.root}, "spec"))
	}
	for _, k := range table.Types {
		for _, name := range slices.Concat(k.Has, k.Open, k.Change) {
			assert.True(t, k.fields[name], "%s has no %s", k.Type, name)
		}
		onlyInCRDs := k.Type == "VolumeSource" || k.Has[0] == "initialDelaySeconds"
		for _, v := range k.Values {
			assert.True(t, tried[encode(v)] || k.Guessed || onlyInCRDs, "%s: %v was not tried", k.Type, v)
		}
	}
}

// TestDerivedEditsAreValid has no Accept, as a dry run of a custom resource does not validate embedded types.
func TestDerivedEditsAreValid(t *testing.T) {
	for _, name := range []string{"Deployment", "StatefulSet", "Service"} {
		k, sample := builtIn(t, name)
		edits, _, err := Edits(sample, schemaOf(t, k), Config{})
		require.NoError(t, err)
		require.Greater(t, len(edits), 5)
		for i, line := range describe(t, sample, edits) {
			if edits[i].Origin == Derived {
				assert.NoError(t, validate(k, edits[i].To), line)
			}
		}
	}
}
