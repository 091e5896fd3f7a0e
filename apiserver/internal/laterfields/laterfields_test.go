package laterfields

import (
	"compress/gzip"
	"encoding/json"
	"flag"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
)

var write = flag.Bool("write", false, "write fields.txt from the schemas")

func TestTable(t *testing.T) {
	files, err := filepath.Glob("../../openapi/schemas/io.k8s.api[.m]*.json.gz")
	require.NoError(t, err)
	require.NotEmpty(t, files)
	var lines []string
	for _, file := range files {
		lines = append(lines, linesOf(t, file)...)
	}
	slices.Sort(lines)
	want := strings.Join(lines, "\n") + "\n"
	if *write {
		require.NoError(t, os.WriteFile("fields.txt", []byte(want), 0o644))
		return
	}
	require.Equal(t, want, served, "run: go test ./apiserver/internal/laterfields -run TestTable -args -write")
	for _, line := range lines {
		words := strings.Fields(line)
		require.Len(t, table(served).properties(words[0]), len(words)-1, words[0])
	}
	require.Nil(t, table(served).properties("api.core.v1.Po"))
}

// linesOf returns the lines for the schemas of one package. Types such as Quantity have no properties, and an empty struct is like them.
func linesOf(t *testing.T, file string) (lines []string) {
	f, err := os.Open(file)
	require.NoError(t, err)
	defer f.Close()
	z, err := gzip.NewReader(f)
	require.NoError(t, err)
	var schemas map[string]struct{ Properties map[string]json.RawMessage }
	require.NoError(t, json.NewDecoder(z).Decode(&schemas))
	pkg := strings.TrimSuffix(strings.TrimPrefix(filepath.Base(file), "io.k8s."), ".json.gz")
	reference := regexp.MustCompile(`"\$ref":"#/components/schemas/io\.k8s\.([^"]+)"`)
	for name, schema := range schemas {
		if len(schema.Properties) == 0 {
			continue
		}
		line := pkg + "." + name
		for _, property := range slices.Sorted(maps.Keys(schema.Properties)) {
			line += " " + property
			if found := reference.FindSubmatch(schema.Properties[property]); found != nil {
				line += "=" + strings.Replace(string(found[1]), pkg+".", ".", 1)
			}
		}
		lines = append(lines, line)
	}
	return lines
}

// fleet is an application's type. It inherits the method OpenAPIModelName, and contains itself.
type fleet struct {
	corev1.SecretReference `json:",inline"`

	Own     string                      `json:"own"`
	Spares  []*fleet                    `json:"spares"`
	Volumes map[string]corev1.Volume    `json:"volumes"`
	Pod     corev1.PodSpec              `json:"pod"`
	Hidden  corev1.LocalObjectReference `json:"-"`
}

func TestDrop(t *testing.T) {
	// An earlier release, in which a container's type had another name.
	earlier := table(`api.core.v1.LocalObjectReference other
api.core.v1.OldContainer name
api.core.v1.PodSpec containers=.OldContainer nodeName
api.core.v1.Volume emptyDir name
`)
	newFleet := func(later bool) *fleet {
		f := &fleet{Own: "own", Hidden: corev1.LocalObjectReference{Name: "hidden"}, Spares: []*fleet{nil, {}}}
		f.Namespace = "embedded"
		f.Pod = corev1.PodSpec{NodeName: "node", Containers: []corev1.Container{{Name: "a"}, {Name: "b"}}}
		volume := corev1.Volume{Name: "v", VolumeSource: corev1.VolumeSource{EmptyDir: &corev1.EmptyDirVolumeSource{}}}
		if later {
			f.Spares[1].Pod.HostPID, f.Pod.Containers[1].Image, volume.NFS = true, "image", &corev1.NFSVolumeSource{}
		}
		f.Volumes = map[string]corev1.Volume{"data": volume}
		return f
	}
	finder, obj := earlier.finder(reflect.TypeFor[*fleet]()), newFleet(true)
	paths := []string{"spares[1].pod.hostPID", "volumes.data.nfs", "pod.containers[1].image"}
	require.Equal(t, paths, finder.Find(obj))
	require.Equal(t, newFleet(true), obj)
	require.Equal(t, paths, finder.Drop(obj))
	require.Equal(t, newFleet(false), obj)
	require.Empty(t, finder.Drop(obj))
}

func TestTypesWithoutLaterFieldsHaveNoFinder(t *testing.T) {
	require.Nil(t, Of(reflect.TypeFor[*corev1.ConfigMap]()))
	_, later := reflect.TypeFor[corev1.PodSpec]().FieldByName("PodNetwork") // since k8s.io/api v0.38
	require.Equal(t, later, Of(reflect.TypeFor[*corev1.Pod]()) != nil)
}

func BenchmarkOf(b *testing.B) {
	for b.Loop() {
		Of(reflect.TypeFor[*corev1.Pod]())
	}
}
