package layers_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestHiddenFieldsAreExplained keeps a built-in part from getting a hook that applications lack, without a word on why.
func TestHiddenFieldsAreExplained(t *testing.T) {
	const root = "../../.."
	var sources []string
	require.NoError(t, filepath.WalkDir(root, func(file string, d fs.DirEntry, err error) error {
		if err != nil || file == root {
			return err
		}
		if d.IsDir() && outsideModule(file, d) {
			return filepath.SkipDir
		}
		if !strings.HasSuffix(file, ".go") || strings.HasSuffix(file, "_test.go") {
			return nil
		}

		source, err := os.ReadFile(file)
		sources = append(sources, string(source))
		return err
	}))

	all, unexplained := hiddenFields(t, sources)
	require.NotZero(t, all)
	require.Empty(t, unexplained, "export these fields of private.Fields, or say in a comment at each why no application needs it")
}

func TestUnexplainedFieldsAreFound(t *testing.T) {
	all, unexplained := hiddenFields(t, []string{`package p
type inline = private.Fields[struct {
	// Above has a comment.
	Above int
	Beside int // and so has this
	Bare int
}]
type named = private.Fields[q.T]
type scalar = private.Fields[int]`, `package q
type T struct { Embedded }`})
	require.Equal(t, 4, all)
	require.Equal(t, []string{"p.inline: Bare", "p.named: Embedded", "p.scalar: not a struct"}, unexplained)
}

// hiddenFields counts the fields of all aliases of private.Fields, and lists those without a comment.
func hiddenFields(t *testing.T, sources []string) (all int, unexplained []string) {
	for _, source := range sources {
		if !strings.Contains(source, "private.Fields[") {
			continue
		}
		file := parseSource(t, source)
		for _, alias := range typeSpecs(file) {
			instance, ok := alias.Type.(*ast.IndexExpr)
			if !ok || types.ExprString(instance.X) != "private.Fields" {
				continue
			}

			where := file.Name.Name + "." + alias.Name.Name + ": "
			hidden := structOf(t, instance.Index, sources)
			if hidden == nil {
				unexplained = append(unexplained, where+"not a struct")
				continue
			}
			for _, field := range hidden.Fields.List {
				all++
				if field.Doc == nil && field.Comment == nil {
					unexplained = append(unexplained, where+fieldName(field))
				}
			}
		}
	}
	return all, unexplained
}

// structOf resolves a struct that is written out, or named as package.Type. It returns nil for any other type.
func structOf(t *testing.T, typ ast.Expr, sources []string) *ast.StructType {
	if named, ok := typ.(*ast.SelectorExpr); ok {
		pkg, name := types.ExprString(named.X), named.Sel.Name
		for _, source := range sources {
			if !strings.Contains(source, "package "+pkg+"\n") { // most files need not be parsed
				continue
			}
			for _, spec := range typeSpecs(parseSource(t, source)) {
				if spec.Name.Name == name {
					typ = spec.Type
				}
			}
		}
	}
	resolved, _ := typ.(*ast.StructType)
	return resolved
}

func parseSource(t *testing.T, source string) *ast.File {
	file, err := parser.ParseFile(token.NewFileSet(), "", source, parser.ParseComments|parser.SkipObjectResolution)
	require.NoError(t, err)
	return file
}

func typeSpecs(file *ast.File) (all []*ast.TypeSpec) {
	for node := range ast.Preorder(file) {
		if spec, ok := node.(*ast.TypeSpec); ok {
			all = append(all, spec)
		}
	}
	return all
}

func fieldName(field *ast.Field) string {
	if len(field.Names) == 0 {
		return types.ExprString(field.Type)
	}
	return field.Names[0].Name
}
