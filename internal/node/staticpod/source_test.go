package staticpod_test

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/internal/node/staticpod"
)

const web = "apiVersion: v1\nkind: Pod\nmetadata:\n  name: web\nspec:\n  containers:\n  - {name: main, image: app}\n"

func write(t *testing.T, dir, name, text string) string {
	t.Helper()
	path := filepath.Join(dir, name)
	require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

func TestOnePodHoweverItIsSaved(t *testing.T) {
	wide := []byte("\xff\xfe")
	for _, u := range utf16.Encode([]rune(web)) {
		wide = binary.LittleEndian.AppendUint16(wide, u)
	}
	const inJSON = "{\r\n\t\"kind\": \"Pod\", \"apiVersion\": \"v1\", \"metadata\": {\"name\": \"web\"},\r\n\t\"spec\": {\"containers\": [{\"name\": \"main\", \"image\": \"app\"}]}}"
	for name, text := range map[string]string{
		"plain": web, "comments": "---\n# a comment\n" + web + "---\n", "BOM and CRLF": "\ufeff" + strings.ReplaceAll(web, "\n", "\r\n"),
		"UTF-16": string(wide), "JSON": inJSON, "JSON with a BOM": "\ufeff" + inJSON,
	} {
		pods, err := staticpod.NewSource(write(t, t.TempDir(), name, text), "n1").Pods()
		require.NoError(t, err, name)
		require.Len(t, pods, 1, name)
		require.Equal(t, "default/web-n1", pods[0].Namespace+"/"+pods[0].Name)
		require.Equal(t, corev1.RestartPolicyAlways, pods[0].Spec.RestartPolicy)
		require.EqualValues(t, "8b827e4091cd54fd1f6c79fee2675058", pods[0].UID, "%s: another UID would restart static pods at an upgrade", name)
	}
}

func TestBadFilesAreNamedAndStopNoOther(t *testing.T) {
	other := strings.Replace(web, "web", "other", 1)
	for _, c := range []struct{ text, want string }{
		{"", "the file is empty"},
		{"kind: [", "line"},
		{"\x00\xff\x01", "UTF-8"},
		{"apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}", "kind is ConfigMap, want Pod"},
		{strings.Replace(web, "name: web", "labels: {}", 1), "metadata.name is required"},
		{strings.Replace(web, "web", "../Web", 1), "metadata.name"},
		{strings.Replace(web, "name: web", "name: a\n  namespace: ../b", 1), "metadata.namespace"},
		{strings.Replace(other, "image", "imag", 1), `unknown field "spec.containers[0].imag"`},
		{strings.Replace(other, ", image: app", "", 1), "spec.containers[0].image: Required"},
		{other + "  serviceAccountName: admin", "static pods may not reference serviceaccounts"},
		{other + "  volumes: [{name: v, secret: {secretName: s}}]", "static pods may not reference secrets"},
		{web + "  hostNetwork: true", "pod default/web-n1 is already defined in"},
	} {
		dir := t.TempDir()
		write(t, dir, "a.yaml", web)
		write(t, dir, ".a.yaml.swp", "ignored")
		require.NoError(t, os.Mkdir(filepath.Join(dir, "backups"), 0o700))
		path := write(t, dir, "b.yaml", c.text)
		pods, err := staticpod.NewSource(dir, "n1").Pods()
		require.Len(t, pods, 1, c.want)
		require.ErrorContains(t, err, c.want)
		require.True(t, strings.HasPrefix(err.Error(), path+": "), err)
		require.Equal(t, 1, strings.Count(err.Error(), path), err)
	}
}

func TestDirectoryThatAppearsLater(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "manifests")
	source := staticpod.NewSource(dir, "n1")
	pods, err := source.Pods()
	require.NoError(t, err)
	require.Empty(t, pods)
	require.NoError(t, os.Mkdir(dir, 0o700))
	write(t, dir, "a", web+"  priorityClassName: system-node-critical")
	pods, err = source.Pods()
	require.NoError(t, err)
	require.EqualValues(t, 2000001000, *pods[0].Spec.Priority)
}
