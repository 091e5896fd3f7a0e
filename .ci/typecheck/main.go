// Typecheck checks that all packages, with their dependencies, are valid Go for other platforms:
//
//	go run ./.ci/typecheck windows/amd64 linux/arm
//	go run ./.ci/typecheck -tests darwin/arm64               with the tests
//	go run ./.ci/typecheck -overlay FILE linux/amd64         with an overlay, as go build takes it
//
// It finds what a cross-compilation finds in Go files, such as a missing function or a constant that overflows an int, but generates no
// code, and so takes seconds instead of minutes. It checks only the declarations of other modules.
package main

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

func main() {
	tests := flag.Bool("tests", false, "check the tests too")
	overlay := flag.String("overlay", "", "an overlay that replaces files, as for go build")
	flag.Parse()
	if err := run(flag.Args(), *tests, *overlay); err != nil {
		fmt.Fprintln(os.Stderr, "typecheck:", err)
		os.Exit(1)
	}
}

func run(platforms []string, tests bool, overlay string) error {
	c := checker{positions: token.NewFileSet(), parsed: map[source]*ast.File{}}
	// The second package is the agent that .ci/platforms builds.
	c.selection = []string{"./...", "./.ci/testdata/agent"}
	if overlay != "" {
		if err := c.useOverlay(overlay); err != nil {
			return err
		}
	}
	if tests {
		c.selection = slices.Insert(c.selection, 0, "-test")
	}

	for _, platform := range platforms {
		if err := c.check(platform); err != nil {
			return fmt.Errorf("%s: %w", platform, err)
		}
	}
	return nil
}

// checker parses each file once, for all platforms.
type checker struct {
	selection []string          // the arguments of go list
	replaced  map[string]string // the overlay: for the path of a file, the path of its content
	positions *token.FileSet
	parsed    map[source]*ast.File
}

// source identifies a parsed file.
type source struct {
	path          string
	withoutBodies bool
}

// listed is a package in the output of go list.
type listed struct {
	ImportPath, Dir string
	GoFiles         []string
	ImportMap       map[string]string
	DepOnly         bool
}

func (c *checker) useOverlay(path string) error {
	content, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	var overlay struct{ Replace map[string]string }
	if err := json.Unmarshal(content, &overlay); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}

	c.replaced = overlay.Replace
	c.selection = slices.Insert(c.selection, 0, "-overlay", path)
	return nil
}

func (c *checker) check(platform string) error {
	system, arch, _ := strings.Cut(platform, "/")
	list := exec.Command("go", append([]string{"list", "-deps", "-json=ImportPath,Dir,GoFiles,ImportMap,DepOnly"}, c.selection...)...)
	list.Env, list.Stderr = append(os.Environ(), "GOOS="+system, "GOARCH="+arch, "CGO_ENABLED=0"), os.Stderr
	output, err := list.Output()
	if err != nil {
		return err
	}

	checked := map[string]*types.Package{"unsafe": types.Unsafe}
	var problems []error
	for packages := json.NewDecoder(bytes.NewReader(output)); packages.More(); { // dependencies come first
		var p listed
		if err := packages.Decode(&p); err != nil {
			return err
		}
		generated := strings.HasSuffix(p.ImportPath, ".test")
		if checked[p.ImportPath] != nil || generated {
			continue
		}
		files, err := c.parse(p)
		if err != nil {
			return err
		}
		cfg := types.Config{
			Importer: importer{checked: checked, renamed: p.ImportMap}, Sizes: types.SizesFor("gc", arch), IgnoreFuncBodies: p.DepOnly,
			Error: func(err error) { problems = append(problems, err) },
		}
		checked[p.ImportPath], _ = cfg.Check(p.ImportPath, c.positions, files, nil) // Error has received it
	}
	return errors.Join(problems...)
}

func (c *checker) parse(p listed) (files []*ast.File, err error) {
	for _, name := range p.GoFiles {
		file := source{path: filepath.Join(p.Dir, name), withoutBodies: p.DepOnly}
		if c.parsed[file] == nil {
			content, err := os.ReadFile(cmp.Or(c.replaced[file.path], file.path))
			if err != nil {
				return nil, err
			}
			if c.parsed[file], err = parser.ParseFile(c.positions, file.path, content, parser.SkipObjectResolution); err != nil {
				return nil, err
			}
			if file.withoutBodies {
				dropBodies(c.parsed[file])
			}
		}
		files = append(files, c.parsed[file])
	}
	return files, nil
}

// dropBodies saves the memory of statements that are not checked.
func dropBodies(file *ast.File) {
	for _, decl := range file.Decls {
		if function, ok := decl.(*ast.FuncDecl); ok && function.Body != nil {
			function.Body.List = nil
		}
	}
}

type importer struct {
	checked map[string]*types.Package
	renamed map[string]string // the standard library's vendored packages, and those that are compiled again for a test
}

func (i importer) Import(path string) (*types.Package, error) {
	if renamed, ok := i.renamed[path]; ok {
		path = renamed
	}
	if i.checked[path] == nil {
		return nil, fmt.Errorf("go list has not listed %s", path)
	}
	return i.checked[path], nil
}
