// Examples reduces the test files of a copy of the module to the Examples that its documentation shows. It deletes the other test files,
// except those of the example programs.
//
//	go run ./.ci/examples DIRECTORY [PACKAGE.EXAMPLE...]
//
// It also leaves out the named Examples, such as etcdapi.ExampleNew.
package main

import (
	"bytes"
	"fmt"
	"go/ast"
	"go/doc"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

func main() {
	if len(os.Args) < 2 {
		fmt.Fprintln(os.Stderr, "usage: examples DIRECTORY [PACKAGE.EXAMPLE...]")
		os.Exit(2)
	}
	if err := run(os.Args[1], os.Args[2:]); err != nil {
		fmt.Fprintln(os.Stderr, "examples:", err)
		os.Exit(1)
	}
}

func run(root string, omitted []string) error {
	return fs.WalkDir(os.DirFS(root), ".", func(name string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(name, "_test.go") || strings.HasPrefix(name, "examples/") {
			return err
		}
		file := filepath.Join(root, name)
		dirs := strings.Split(path.Dir(name), "/")
		if slices.Contains(dirs, "internal") || slices.Contains(dirs, "testdata") {
			return os.Remove(file)
		}

		source, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		reduced, err := reduce(name, source, omitted)
		if err != nil {
			return err
		}
		if reduced == nil {
			return os.Remove(file)
		}
		return os.WriteFile(file, reduced, 0o644)
	})
}

// reduce returns a test file with only its Examples and what they use, or nil if it has none.
func reduce(name string, source []byte, omitted []string) ([]byte, error) {
	positions := token.NewFileSet()
	file, err := parser.ParseFile(positions, name, source, parser.ParseComments)
	if err != nil {
		return nil, err
	}
	text := func(from, to token.Pos) []byte {
		return source[positions.Position(from).Offset:positions.Position(to).Offset]
	}

	// go/doc builds a program from each Example, with the imports and the declarations that it needs.
	needed, imports := map[string]bool{}, map[string]bool{}
	for _, example := range doc.Examples(file) {
		function := "Example" + example.Name
		if example.Play == nil || slices.Contains(omitted, strings.TrimSuffix(file.Name.Name, "_test")+"."+function) {
			continue
		}
		needed[function] = true
		for _, decl := range example.Play.Decls {
			for _, declared := range namesOf(decl) {
				needed[declared] = true
			}
			for node := range ast.Preorder(decl) {
				if spec, ok := node.(*ast.ImportSpec); ok {
					imports[importLine(spec)] = true
				}
			}
		}
	}
	if len(needed) == 0 {
		return nil, nil
	}

	// The text is copied, because comments hold the build constraint and the expected output.
	var out bytes.Buffer
	fmt.Fprintf(&out, "%s\n\n%s", text(file.FileStart, file.Name.End()), strings.Join(slices.Sorted(maps.Keys(imports)), ""))
	for _, decl := range file.Decls {
		if slices.ContainsFunc(namesOf(decl), func(declared string) bool { return needed[declared] }) {
			fmt.Fprintf(&out, "\n%s\n", text(decl.Pos(), decl.End()))
		}
	}
	return out.Bytes(), nil
}

func importLine(spec *ast.ImportSpec) string {
	if spec.Name != nil {
		return "import " + spec.Name.Name + " " + spec.Path.Value + "\n"
	}
	return "import " + spec.Path.Value + "\n"
}

// namesOf returns the names that a declaration adds to its package. A method counts as its type.
func namesOf(decl ast.Decl) (names []string) {
	switch decl := decl.(type) {
	case *ast.FuncDecl:
		if decl.Recv == nil {
			return []string{decl.Name.Name}
		}
		for node := range ast.Preorder(decl.Recv.List[0].Type) {
			if receiver, ok := node.(*ast.Ident); ok { // the type's name precedes its parameters
				return []string{receiver.Name}
			}
		}
	case *ast.GenDecl:
		for _, spec := range decl.Specs {
			switch spec := spec.(type) {
			case *ast.TypeSpec:
				names = append(names, spec.Name.Name)
			case *ast.ValueSpec:
				for _, name := range spec.Names {
					names = append(names, name.Name)
				}
			}
		}
	}
	return names
}
