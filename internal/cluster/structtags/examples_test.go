package structtags

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestExamplesApplyTheirTags reads the source of every example, because main packages cannot be imported.
func TestExamplesApplyTheirTags(t *testing.T) {
	packages := map[string][]*ast.File{}
	require.NoError(t, filepath.WalkDir("../../../examples", func(path string, _ fs.DirEntry, err error) error {
		if err != nil || filepath.Ext(path) != ".go" {
			return err
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		packages[filepath.Dir(path)] = append(packages[filepath.Dir(path)], file)
		return err
	}))
	require.NotEmpty(t, packages)
	for dir, files := range packages {
		require.Empty(t, untaggedKinds(files), "%s: pass these kinds to crd.Tagged, in the same expression and after any With", dir)
	}

	mistakes, err := parser.ParseFile(token.NewFileSet(), "", "package p; type Inner struct { N int `minimum:\"1\"` }"+`
		type Outer struct { All []Inner }
		var good = crd.Tagged(kind.Must(kind.Define[Outer, A]()).With(s))
		var missing = kind.Define[Outer, B]()
		var replaced = kind.Must(crd.Tagged(kind.Define[Inner, C]())).With(s)`, 0)
	require.NoError(t, err)
	require.Equal(t, []string{"kind.Define[Outer, B]", "kind.Define[Inner, C]"}, untaggedKinds([]*ast.File{mistakes}))
}

// untaggedKinds returns the calls of Define and Describe in one package whose types have tags that are not applied.
func untaggedKinds(files []*ast.File) (found []string) {
	declared := map[string]ast.Node{}
	for _, file := range files {
		for n := range ast.Preorder(file) {
			if spec, ok := n.(*ast.TypeSpec); ok {
				declared[spec.Name.Name] = spec.Type
			}
		}
	}
	for _, file := range files {
		ast.PreorderStack(file, nil, func(n ast.Node, outer []ast.Node) bool {
			if !calls(n, "Define", "Describe") || !hasTags(n.(*ast.CallExpr).Fun, declared, map[string]bool{}) {
				return true
			}
			last := slices.IndexFunc(outer, func(n ast.Node) bool { return calls(n, "Tagged", "Portable", "With") })
			if last < 0 || calls(outer[last], "With") {
				found = append(found, types.ExprString(n.(*ast.CallExpr).Fun))
			}
			return true
		})
	}
	return found
}

func calls(n ast.Node, functions ...string) bool {
	if call, ok := n.(*ast.CallExpr); ok {
		for part := range ast.Preorder(call.Fun) {
			if selector, ok := part.(*ast.SelectorExpr); ok {
				return slices.Contains(functions, selector.Sel.Name)
			}
		}
	}
	return false
}

func hasTags(root ast.Node, declared map[string]ast.Node, visited map[string]bool) bool {
	for n := range ast.Preorder(root) {
		switch n := n.(type) {
		case *ast.BasicLit:
			tags := reflect.StructTag(strings.Trim(n.Value, "`"))
			if slices.ContainsFunc(strings.Fields(names), func(name string) bool { return tags.Get(name) != "" }) {
				return true
			}
		case *ast.Ident:
			first := !visited[n.Name]
			visited[n.Name] = true
			if first && declared[n.Name] != nil && hasTags(declared[n.Name], declared, visited) {
				return true
			}
		}
	}
	return false
}
