package pidinit

import (
	"go/build"
	"testing"
)

func TestImports(t *testing.T) {
	pkg, err := build.ImportDir(".", 0)
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range pkg.Imports {
		if path != "syscall" && path != "unsafe" {
			t.Errorf("importing %s may let every init process initialize most of the application first", path)
		}
	}
}
