package managertest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestReadNamesTheCauseOfAnError(t *testing.T) {
	const manifest = "kind: Other\n---\nkind: CustomResourceDefinition\nmetadata:\n  name: a\n"
	for _, c := range []struct{ old, new, want string }{
		{"\n", "\r\n", ""},
		{"name: a", "<<: {name: b}\n  name: a", ""},
		{"kind: Other", "kind: Other\nlabels: {app: a, app: a}", ""},
		{"  name", "\tname", "line 5: found character that cannot start any token"},
		{"CustomResourceDefinition", "“CustomResourceDefinition”", `kind "“CustomResourceDefinition”": want a name in ASCII`},
		{"name: a", "name: b\n  name: a", `line 6: key "name" already set`},
	} {
		path := filepath.Join(t.TempDir(), "crd.yaml")
		require.NoError(t, os.WriteFile(path, []byte(strings.ReplaceAll(manifest, c.old, c.new)), 0o600))
		objects, err := read(path)
		if c.want != "" {
			require.ErrorContains(t, err, c.want)
			continue
		}
		require.NoError(t, err)
		require.Len(t, objects, 1)
		require.Equal(t, "a", objects[0].GetName())
	}
}
