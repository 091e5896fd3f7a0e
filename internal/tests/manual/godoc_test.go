package manual_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// goDoc matches a go doc command that has arguments.
var goDoc = regexp.MustCompile("`go\\sdoc\\s([^`]+)`")

// TestReferencesNameDocumentation requires each page in the README's table of references to lead the reader to go doc.
func TestReferencesNameDocumentation(t *testing.T) {
	t.Chdir("../../..") // the repository root
	pages := sources(t, ".md")
	_, table, _ := strings.Cut(pages["README.md"], "\n| Reference |")
	table, _, _ = strings.Cut(table, "\n\n")
	links := link.FindAllStringSubmatch(table, -1)
	require.NotEmpty(t, links, "README.md has no table of references")
	for _, l := range links {
		page := l[1]
		if page == "CHANGELOG.md" || page == "docs/performance.md" { // these describe no package
			continue
		}
		if !goDoc.MatchString(pages[filepath.FromSlash(page)]) {
			t.Errorf("%s does not name its package's documentation: add a line with `go doc ./PACKAGE`", page)
		}
	}
}

// TestGoDocTargets checks the package and the symbol of each go doc command, as a reader enters it at the root of a clone.
func TestGoDocTargets(t *testing.T) {
	t.Chdir("../../..") // the repository root
	for page, text := range sources(t, ".md") {
		for _, command := range goDoc.FindAllStringSubmatch(text, -1) {
			args := strings.Fields(command[1])
			dir := args[0]
			isRelative := dir == "." || strings.HasPrefix(dir, "./")
			if !isRelative || len(args) > 2 {
				t.Errorf("%s has %s: want `go doc ./PACKAGE` or `go doc ./PACKAGE SYMBOL`", page, command[0])
				continue
			}
			symbols, hasOverview := documentation(t, dir)
			if len(args) == 1 && !hasOverview {
				t.Errorf("%s has %s, but %s is not a package with a doc comment", page, command[0], dir)
			}
			if len(args) == 2 && !symbols[args[1]] {
				t.Errorf("%s has %s, but %s declares no %s", page, command[0], dir, args[1])
			}
		}
	}
}

// documentation returns the symbols of the package in dir, such as Config and Config.Logger, and whether the package has a doc comment.
func documentation(t *testing.T, dir string) (symbols map[string]bool, hasOverview bool) {
	paths, err := filepath.Glob(filepath.Join(dir, "*.go"))
	require.NoError(t, err)
	symbols = map[string]bool{}
	for _, path := range paths {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.ParseComments|parser.SkipObjectResolution)
		require.NoError(t, err)
		hasOverview = hasOverview || file.Doc != nil
		ast.FileExports(file)
		ast.Inspect(file, func(node ast.Node) bool {
			names := declaredBy(node)
			for _, name := range names {
				symbols[name] = true
			}
			return len(names) == 0
		})
	}
	return symbols, hasOverview
}

// declaredBy returns the symbols that a declaration adds, or nil for any other node. Like go doc, it does not follow an alias.
func declaredBy(node ast.Node) (names []string) {
	switch node := node.(type) {
	case *ast.FuncDecl:
		if node.Recv == nil {
			return []string{node.Name.Name}
		}
		for part := range ast.Preorder(node.Recv.List[0].Type) {
			if receiver, ok := part.(*ast.Ident); ok { // the type's name precedes its parameters
				return []string{receiver.Name + "." + node.Name.Name}
			}
		}
	case *ast.ValueSpec:
		for _, name := range node.Names {
			names = append(names, name.Name)
		}
	case *ast.TypeSpec:
		names = append(names, node.Name.Name)
		if structType, ok := node.Type.(*ast.StructType); ok {
			for _, field := range structType.Fields.List {
				for _, name := range field.Names {
					names = append(names, node.Name.Name+"."+name.Name)
				}
			}
		}
	}
	return names
}
