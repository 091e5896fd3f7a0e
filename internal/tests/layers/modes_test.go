package layers_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestModesIgnoreTheUmask finds code of a node that creates a file or directory for other users, and lets the umask narrow its mode.
func TestModesIgnoreTheUmask(t *testing.T) {
	ownUmask := []string{"runtime/process/root_linux.go", "runtime/process/supervisor.go"} // these run under the containers' umask
	positions := token.NewFileSet()
	for _, top := range []string{"agent", "kubelet", "runtime", "internal/node"} {
		require.NoError(t, filepath.WalkDir(filepath.Join("../../..", top), func(file string, d fs.DirEntry, err error) error {
			if err != nil {
				return err
			}
			if d.IsDir() && (strings.HasSuffix(d.Name(), "test") || d.Name() == "testdata") {
				return filepath.SkipDir
			}
			exempt := slices.Contains(ownUmask, strings.TrimPrefix(filepath.ToSlash(file), "../../../"))
			if exempt || !strings.HasSuffix(file, ".go") || strings.HasSuffix(file, "_test.go") {
				return nil
			}
			parsed, err := parser.ParseFile(positions, file, nil, parser.SkipObjectResolution)
			if err != nil {
				return err
			}
			for _, decl := range parsed.Decls {
				for _, at := range maskedModes(decl) {
					t.Errorf("%s: the umask narrows this mode: use internal/files, or call Chmod", positions.Position(at))
				}
			}
			return nil
		}))
	}
}

// maskedModes returns the calls that create something with permissions for other users, unless the declaration also calls Chmod.
func maskedModes(decl ast.Decl) (calls []token.Pos) {
	chmod := false
	ast.Inspect(decl, func(n ast.Node) bool {
		call, ok := n.(*ast.CallExpr)
		if !ok || len(call.Args) == 0 {
			return true
		}
		f, ok := call.Fun.(*ast.SelectorExpr)
		if !ok {
			return true
		}
		if x, ok := f.X.(*ast.Ident); ok && x.Name == "files" {
			return true
		}
		chmod = chmod || f.Sel.Name == "Chmod"
		last, ok := call.Args[len(call.Args)-1].(*ast.BasicLit)
		if ok && slices.Contains([]string{"Mkdir", "MkdirAll", "WriteFile", "OpenFile"}, f.Sel.Name) {
			if mode, _ := strconv.ParseUint(last.Value, 0, 32); mode&0o077 != 0 {
				calls = append(calls, call.Pos())
			}
		}
		return true
	})
	if chmod {
		return nil
	}
	return calls
}
