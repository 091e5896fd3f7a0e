package main

import (
	"bytes"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
)

const library = "github.com/keelson-dev/keelson"

// These two suites belong to files of a type, wherever they are.
const (
	layers = "internal/tests/layers" // Go files
	manual = "internal/tests/manual" // Markdown files
)

var testedIn = regexp.MustCompile(`(?m)^// Tested in (.+)\.$`)

// tree has the packages of a checkout, for all platforms. A package or a module is named by its directory, and the root by ".".
type tree struct {
	modules   map[string]bool
	packages  map[string]bool
	tested    map[string]bool     // the packages that have tests
	suites    map[string][]string // for each package, the others that have black-box tests of it
	lines     map[string]int      // without tests
	importers map[string][]string // including the packages that import one only in their tests
}

func readTree(root fs.FS) (*tree, error) {
	t := &tree{
		modules: map[string]bool{}, packages: map[string]bool{}, tested: map[string]bool{},
		suites: map[string][]string{}, lines: map[string]int{}, importers: map[string][]string{},
	}
	return t, fs.WalkDir(root, ".", func(file string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && slices.Contains([]string{".git", "node_modules", "testdata"}, entry.Name()):
			return fs.SkipDir
		case entry.Name() == "go.mod":
			t.modules[path.Dir(file)] = true
		case !entry.IsDir() && path.Ext(file) == ".go":
			return t.add(root, file)
		}
		return nil
	})
}

func (t *tree) add(root fs.FS, file string) error {
	content, err := fs.ReadFile(root, file)
	if err != nil {
		return err
	}

	pkg := path.Dir(file)
	t.packages[pkg] = true
	if strings.HasSuffix(file, "_test.go") {
		t.tested[pkg] = true
	} else {
		t.lines[pkg] += bytes.Count(content, []byte("\n"))
	}
	if line := testedIn.FindSubmatch(content); line != nil && path.Base(file) == "doc.go" {
		t.suites[pkg] = strings.Split(strings.ReplaceAll(string(line[1]), " and ", ", "), ", ")
	}

	parsed, err := parser.ParseFile(token.NewFileSet(), file, content, parser.ImportsOnly)
	if err != nil {
		return err
	}
	for _, spec := range parsed.Imports {
		if rest, ours := strings.CutPrefix(strings.Trim(spec.Path.Value, `"`), library); ours {
			imported := path.Join(".", rest)
			t.importers[imported] = append(t.importers[imported], pkg)
		}
	}
	return nil
}

// testsFor returns, by module, the arguments of go test for a change to the files.
func (t *tree) testsFor(files []string) map[string][]string {
	selected := map[string]bool{}
	for _, file := range files {
		for _, pkg := range t.packagesFor(file) {
			selected[pkg] = true
		}
	}

	byModule := map[string][]string{}
	for _, pkg := range slices.Sorted(maps.Keys(selected)) {
		module := nearest(t.modules, pkg)
		argument := "./" + strings.TrimPrefix(pkg, module+"/")
		if pkg == module {
			argument = "."
		}
		byModule[module] = append(byModule[module], argument)
	}
	return byModule
}

// packagesFor returns the packages whose tests belong to a file.
func (t *tree) packagesFor(file string) []string {
	if path.Ext(file) == ".md" {
		return []string{manual}
	}
	pkg := nearest(t.packages, path.Dir(file))
	if pkg == "." && path.Dir(file) != "." {
		return nil // a script, or a file of a package that was removed
	}

	var packages []string
	if path.Ext(file) == ".go" {
		packages = append(packages, layers)
	}
	if t.tested[pkg] {
		packages = append(packages, pkg)
	}
	if strings.HasSuffix(file, "_test.go") || strings.Contains(file, "/testdata/") {
		return packages
	}

	suites := t.suites[pkg]
	if len(suites) == 0 && !t.tested[pkg] {
		suites = t.testedImporters(pkg, map[string]bool{})
	}
	return append(packages, suites...)
}

// testedImporters returns the nearest packages of the same module that import one and have tests.
func (t *tree) testedImporters(pkg string, seen map[string]bool) []string {
	var found []string
	for _, importer := range t.importers[pkg] {
		if seen[importer] || nearest(t.modules, importer) != nearest(t.modules, pkg) {
			continue
		}
		seen[importer] = true
		if t.tested[importer] {
			found = append(found, importer)
		} else {
			found = append(found, t.testedImporters(importer, seen)...)
		}
	}
	return found
}

// nearest returns the directory or its closest ancestor that is in the set, or else the root.
func nearest(set map[string]bool, dir string) string {
	for dir != "." && !set[dir] {
		dir = path.Dir(dir)
	}
	return dir
}
