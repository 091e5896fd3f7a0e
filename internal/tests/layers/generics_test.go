package layers_test

import (
	"cmp"
	"go/ast"
	"go/parser"
	"go/token"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestGenericCodeIsCompiledOnce keeps large generic types out of the reach of importers.
//
// A package that uses a type compiles all methods of each generic type that it can reach from there, through fields and the signatures of
// methods, exported or not. The bodies of functions that are not generic do not count. So use the packages ordered and syncmap of
// internal/collection, and hold other such values in an interface.
func TestGenericCodeIsCompiledOnce(t *testing.T) {
	large := append(ours("watch.Log", "watch.Cursor"), "github.com/google/btree.BTreeG", "sync.Map")
	mentions := typeMentions(t, "../../..")
	delete(mentions, module+"/controlplane.Self") // it has the fields of plane.Self, but not its methods
	check := func(typ string, hidden []string) {
		for reached, chain := range reachable(mentions, typ) {
			if slices.Contains(hidden, reached) {
				t.Errorf("importers compile generic code again: %s", strings.ReplaceAll(chain, module+"/", ""))
			}
		}
	}
	for typ := range mentions {
		pkg, name := strings.TrimSuffix(typ, path.Ext(typ)), path.Ext(typ)[1:]
		if !token.IsExported(name) || strings.Contains(pkg, "/internal/") || slices.Contains(large, typ) {
			continue
		}
		check(typ, large)
	}
	// Most packages use one of these, so smaller things count too.
	for _, typ := range ours("controller.Manager", "apiserver.Server", "agent.Config", "controlplane.Config", "controlplane.ControlPlane") {
		require.NotEmpty(t, mentions[typ], typ)
		check(typ, ours("apiserver/client.Typed", "internal/plane.Core"))
	}
	require.Contains(t, reachable(mentions, module+"/store.Store"), module+"/store/internal/mvcc.Version", "the walk must go deep")
}

// typeMentions returns, for each type of this module, the names that its definition and the signatures of its methods mention.
func typeMentions(t *testing.T, root string) map[string][]string {
	mentions := map[string][]string{}
	for _, pkg := range packages(t, root) {
		names, err := filepath.Glob(filepath.Join(root, pkg, "*.go"))
		require.NoError(t, err)
		for _, name := range names {
			if strings.HasSuffix(name, "_test.go") {
				continue
			}
			file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
			require.NoError(t, err)
			addMentions(mentions, path.Join(module, pkg), file)
		}
	}
	return mentions
}

func addMentions(mentions map[string][]string, pkg string, file *ast.File) {
	paths := map[string]string{"": pkg}
	for _, spec := range file.Imports {
		imported := strings.Trim(spec.Path.Value, `"`)
		paths[cmp.Or(spec.Name, ast.NewIdent(path.Base(imported))).Name] = imported
	}
	add := func(typ, definition ast.Node) {
		name := namesIn(typ, paths)[0]
		mentions[name] = append(mentions[name], namesIn(definition, paths)...)
	}
	ast.Inspect(file, func(node ast.Node) bool {
		switch node := node.(type) {
		case *ast.TypeSpec:
			add(node.Name, node.Type)
		case *ast.FuncDecl:
			if node.Recv != nil {
				add(node.Recv, node.Type)
			}
		default:
			return true
		}
		return false
	})
}

// namesIn returns the names in a type expression, each after its import path.
func namesIn(expr ast.Node, paths map[string]string) (names []string) {
	ast.Inspect(expr, func(node ast.Node) bool {
		switch node := node.(type) {
		case *ast.Field:
			names = append(names, namesIn(node.Type, paths)...)
		case *ast.SelectorExpr:
			if qualifier, ok := node.X.(*ast.Ident); ok {
				names = append(names, paths[qualifier.Name]+"."+node.Sel.Name)
			}
		case *ast.Ident:
			names = append(names, paths[""]+"."+node.Name)
		default:
			return true
		}
		return false
	})
	return names
}
