package kind_test

import (
	"encoding/binary"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

const twoMaps = `apiVersion: v1
kind: ConfigMap
metadata: {name: a}
data:
  page: |
    hällo
---
apiVersion: v1
kind: ConfigMap
metadata: {name: b}
data:
  page: |
    hällo
`

func inUTF16(text string, order binary.AppendByteOrder) string {
	var out []byte
	for _, unit := range utf16.Encode([]rune("\ufeff" + text)) {
		out = order.AppendUint16(out, unit)
	}
	return string(out)
}

// TestManifestsHoweverTheyWereSaved checks that each encoding of a manifest yields the same two objects.
func TestManifestsHoweverTheyWereSaved(t *testing.T) {
	set, err := kind.NewSet(kind.ConfigMap.Kind())
	require.NoError(t, err)
	object := func(name string) string {
		return `{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "` + name + `"}, "data": {"page": "hällo\n"}}`
	}
	for name, manifest := range map[string]string{
		"as it is":                twoMaps,
		"of Windows":              strings.ReplaceAll(twoMaps, "\n", "\r\n"),
		"of old Macs":             strings.ReplaceAll(twoMaps, "\n", "\r"),
		"with a byte order mark":  "\ufeff" + twoMaps,
		"UTF-16, little-endian":   inUTF16(strings.ReplaceAll(twoMaps, "\n", "\r\n"), binary.LittleEndian),
		"UTF-16, big-endian":      inUTF16(twoMaps, binary.BigEndian),
		"without a last line end": strings.TrimSuffix(twoMaps, "\n"),
		"with ends and comments":  "# mine\n---\n" + strings.ReplaceAll(twoMaps, "---", "...\n---   # the next") + "...\n---\n",
		"with a directive":        "%YAML 1.2\n---\n" + twoMaps,
		"objects beside ---":      "--- " + object("a") + "\n--- " + object("b"),
		"JSON in a row":           object("a") + "\n" + object("b"),
		"JSON with tabs":          strings.ReplaceAll(object("a"), ", ", ",\n\t") + "\n---\n" + strings.ReplaceAll(object("b"), ", ", ",\n\t"),
		"a list":                  `{"apiVersion": "v1", "kind": "List", "items": [` + object("a") + "," + object("b") + "]}",
		"a list of the API's":     strings.ReplaceAll(`{"apiVersion": "v1", "kind": "ConfigMapList", "metadata": {}, "items": [`+object("a")+","+object("b")+"]}", `"apiVersion": "v1", "kind": "ConfigMap", `, ""),
	} {
		found, err := set.DecodeManifest([]byte(manifest))
		require.NoError(t, err, name)
		require.Len(t, found, 2, name)
		for i, want := range []string{"a", "b"} {
			m := found[i].Object.(*corev1.ConfigMap)
			require.Equal(t, want, m.Name, name)
			require.Equal(t, "hällo\n", m.Data["page"], name)
		}
	}
}

func TestManifestErrorsNameTheLine(t *testing.T) {
	set, err := kind.NewSet(kind.ConfigMap.Kind())
	require.NoError(t, err)
	const good = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\n---\n"
	for bad, want := range map[string]string{
		"apiVersion: v1\nkind: ConfigMap\ndata:\n\ta: b\n":                                         "document 2: yaml: line 8: found character that cannot start any token",
		"apiVersion: v1\nkind: ConfigMap\ndata:\n  run: |\n    if x\n    \techo\n  bad: [\n":       "document 2: yaml: line 11: did not find expected node content",
		"apiVersion: v1\nkind: ConfigMap\ndata: {a: b\n":                                           "line 7: did not find expected",
		"apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a, name: b}":                            `line 7: key "name" already set`,
		"apiVersion: v1\nkind: ConfigMap\ndata: {a: \"\xe9\"}\n":                                   "manifest line 7 is not UTF-8",
		"apiVersion: “v1”\nkind: ConfigMap\n":                                                      "“v1”",
		"apiVersion: v1\nkind: ConfigMap\nmetadata:\n\u00a0\u00a0name: b\n":                        `unknown field "\u00a0\u00a0name"`,
		"```yaml\napiVersion: v1\n```\n":                                                           "found character that cannot start any token",
		"{apiVersion: v1beta1, kind: configmap}":                                                   "unknown kind: v1beta1 configmap is not served here",
		"{apiVersion: v1, kind: configmap}":                                                        "unknown kind: v1 configmap is not served here, but v1 ConfigMap is",
		"kind: ConfigMap\n":                                                                        "document 2: apiVersion and kind are required, such as apiVersion: apps/v1, kind: Deployment (it begins at line 5)",
		"- a\n":                                                                                    "want an object with apiVersion and kind, not a value or a list",
		"{apiVersion: v1, kind: List, items: [{apiVersion: v1, kind: Teapot}]}":                    "items[0]: unknown kind: v1 Teapot is not served here",
		"{apiVersion: v1, kind: List, items: [{apiVersion: v1, kind: ConfigMap, spec: {}}]}":       `items[0]: configmaps: strict decoding: unknown field "spec"`,
		`{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a", "name": "b"}}` + "\n": `duplicate field "metadata.name"`,
	} {
		_, err := set.DecodeManifest([]byte(good + bad))
		require.ErrorContains(t, err, want, bad)
	}
}

// TestManifestDefinesItsKinds reads an object before the CRD that it needs, since files may come in any order.
func TestManifestDefinesItsKinds(t *testing.T) {
	set, err := kind.NewSet(kind.Must(kind.Dynamic(kind.Kind{Group: "apiextensions.k8s.io", Version: "v1", Name: "CustomResourceDefinition", Plural: "customresourcedefinitions"})).Kind())
	require.NoError(t, err)
	found, err := set.DecodeManifest([]byte(`
{apiVersion: example.com/v1, kind: Ship, metadata: {name: a}, spec: {size: 3}}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: ships.example.com}
spec: {group: example.com, scope: Namespaced, names: {plural: ships, kind: Ship}, versions: [{name: v1}]}
`))
	require.NoError(t, err)
	require.Len(t, found, 2)
	require.Equal(t, "ships.example.com", found[0].Kind.String())
	require.True(t, found[0].Kind.Namespaced)
	require.Equal(t, map[string]any{"size": int64(3)}, found[0].Object.(*unstructured.Unstructured).Object["spec"])
}
