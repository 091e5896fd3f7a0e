package main

import (
	"os"
	"path/filepath"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"
)

func TestList(t *testing.T) {
	files := fstest.MapFS{}
	for name, text := range map[string]string{
		listFile: "",
		"a.go": `package keelson
			import ("io"; other "github.com/keelson-dev/keelson/internal/hidden")
			const A, b = 1, 2
			type Alias = other.T
			type Defined other.T
			type Pair[K, V any] struct { *base; io.Reader; Key, value K; Limits struct{ Max int } }
			func (*Pair[K, V]) Get() {}
			func (Pair[K, V]) set() {}
			type base struct{ *base; Promoted int }
			func (base) Close() {}
			type Doer interface { io.Closer; Do(); private() }`,
		"a_test.go":            "package keelson\nfunc InTest() {}",
		"internal/hidden/a.go": "package hidden\ntype T struct{ F int }\nfunc (T) M() {}",
		"sub/a_linux.go":       "package sub\nfunc New() {}\nvar OnLinux int",
		"sub/a_windows.go":     "package sub\nfunc New() {}",
		"sub/testdata/a.go":    "package data\nfunc InTestdata() {}",
		"command/main.go":      "package main\nfunc InCommand() {}",
		"nested/go.mod":        "module nested",
		"nested/a.go":          "package nested\nfunc InNested() {}",
	} {
		files[name] = &fstest.MapFile{Data: []byte(text)}
	}
	root := t.TempDir()
	require.NoError(t, os.CopyFS(root, files))
	require.NoError(t, run(root, true))
	list, err := os.ReadFile(filepath.Join(root, listFile))
	require.NoError(t, err)
	require.Equal(t, header+`. A const
. Alias type
. Alias.F field
. Alias.M method
. Defined type
. Defined.F field
. Doer type
. Doer.Closer embedded
. Doer.Do method
. Pair type
. Pair.Close method
. Pair.Get method
. Pair.Key field
. Pair.Limits field
. Pair.Limits.Max field
. Pair.Promoted field
. Pair.Reader embedded
sub New func
sub OnLinux var
`, string(list))
	require.NoError(t, run(root, false))

	require.NoError(t, os.WriteFile(filepath.Join(root, "sub/a_linux.go"), []byte("package sub\nvar Renamed int"), 0o644))
	require.ErrorContains(t, run(root, false), ":\n- sub OnLinux var\n+ sub Renamed var\n")
}
