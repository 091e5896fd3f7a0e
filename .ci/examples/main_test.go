package main

import (
	"io/fs"
	"os"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"
)

func TestRun(t *testing.T) {
	const mixed = `//go:build linux

package lib_test

import (
	out "fmt"
	"os"
	"testing"
)

type shown struct{}

func (shown) String() string { return "shown" }

func helper() {}

func TestSize(*testing.T) { helper() }

func ExampleOmitted() { os.Exit(1) }

func Example() {
	out.Println(shown{})
	// Output: shown
}
`
	const reduced = `//go:build linux

package lib_test

import out "fmt"

type shown struct{}

func (shown) String() string { return "shown" }

func Example() {
	out.Println(shown{})
	// Output: shown
}
`
	root := t.TempDir()
	require.NoError(t, os.CopyFS(root, fstest.MapFS{
		"lib/lib.go":                {Data: []byte("package lib")},
		"lib/mixed_test.go":         {Data: []byte(mixed)},
		"lib/plain_test.go":         {Data: []byte("package lib_test\nfunc helper() {}")},
		"lib/internal/a/a_test.go":  {Data: []byte(mixed)},
		"examples/app/main_test.go": {Data: []byte(mixed)},
	}))
	require.NoError(t, run(root, []string{"lib.ExampleOmitted"}))

	got := map[string]string{}
	require.NoError(t, fs.WalkDir(os.DirFS(root), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		content, err := fs.ReadFile(os.DirFS(root), name)
		got[name] = string(content)
		return err
	}))
	require.Equal(t, map[string]string{"lib/lib.go": "package lib", "lib/mixed_test.go": reduced, "examples/app/main_test.go": mixed}, got)
}
