package layers_test

import (
	"fmt"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const module = "github.com/keelson-dev/keelson"

// imported is one import of one package.
type imported struct {
	pkg, path string
	test      bool // in a _test.go file
}

func TestImports(t *testing.T) {
	all := imports(t, "../../..")
	require.NotEmpty(t, all)
	for _, imp := range all {
		checkTheirs(t, imp)
		if target, ok := inModule(imp.path); ok && !imp.test {
			assert.NoError(t, checkOurs(imp.pkg, target))
		}
	}
}

func TestBlocksStandAlone(t *testing.T) {
	direct := importGraph(t)
	for _, pkg := range packages(t, "../../..") {
		if layerOf(pkg) != blocks || isForTests(pkg) || under(pkg, "internal") {
			continue
		}
		base, ok := longestPrefix(rules, pkg)
		require.True(t, ok, "the block %q has no rule: add one, or assign it to a higher layer", pkg)
		for reached, chain := range reachable(direct, path.Join(module, pkg)) {
			target, ours := inModule(reached)
			if !ours || isInternal(target) {
				continue
			}
			if !under(target, base) && !rules[base].allows(target) {
				t.Errorf("%s, but it links %s", rules[base].because, strings.ReplaceAll(chain, module+"/", ""))
			}
		}
	}
}

func TestEveryPackageHasADoc(t *testing.T) {
	for _, pkg := range packages(t, "../../..") {
		if strings.HasPrefix(pkg, "examples") {
			continue // commands are documented in main.go
		}
		require.FileExists(t, filepath.Join("../../..", pkg, "doc.go"), "every package starts with what it is for")
	}
}

func TestInternalIsSortedByOwner(t *testing.T) {
	entries, err := os.ReadDir("../..")
	require.NoError(t, err)
	require.LessOrEqual(t, len(entries), 25, "move the new package into its owner's directory")
}

func TestRulesMatter(t *testing.T) {
	require.NoError(t, checkOurs("agent", "controller"))
	require.False(t, rules["scheduler"].allows("apiserver"), "a rule that allows everything checks nothing")
	for _, forbidden := range [][2]string{
		{"scheduler/plugins", "internal/unit/agentapi"},
		{"internal/conn/tunnel", "agent"},
		{"controlplane", ""},
		{"cli", "cli/clustercli"},
		{"dashboard", "internal/plane"},
		{"internal/unit/agents", "internal/plane/membership"},
		{"internal/unit/unitstate", "internal/rungroup"},
		{"examples/jobs", "internal/files"},
		{"kubelet", "runtime/runtimetest"},
	} {
		require.Error(t, checkOurs(forbidden[0], forbidden[1]), forbidden)
	}
}

// checkOurs returns an error if a package of this module must not import another one.
func checkOurs(pkg, target string) error {
	refuse := func(why string) error { return fmt.Errorf("%q must not import %q: %s", pkg, target, why) }
	switch {
	case standalone[pkg] != "":
		return refuse(standalone[pkg])
	case layerOf(target) > layerOf(pkg) && !under(target, "internal/tests"):
		return refuse("that is in a higher layer")
	case isForTests(target) && !isForTests(pkg) && pkg != "examples/simulate":
		return refuse("that is for tests")
	case under(pkg, "examples") && isInternal(target):
		return refuse("examples use only what users can")
	case isServerSide(target) && !assemblesControlPlane(pkg):
		return refuse("of the control plane's packages, others may use only adminapi and problems")
	}
	return nil
}

func layerOf(pkg string) layer {
	if base, ok := longestPrefix(layers, pkg); ok {
		return layers[base]
	}
	return blocks
}

// isForTests reports whether a package is a test kit or a suite, or is below one.
func isForTests(pkg string) bool {
	return under(pkg, "internal/tests") || strings.Contains(pkg+"/", "test/")
}

func isInternal(pkg string) bool { return slices.Contains(strings.Split(pkg, "/"), "internal") }

func isServerSide(pkg string) bool {
	return under(pkg, "internal/plane") && pkg != "internal/plane/adminapi" && pkg != "internal/plane/problems"
}

func assemblesControlPlane(pkg string) bool {
	assembly := pkg == "" || pkg == "controlplane" || under(pkg, "internal/plane")
	return assembly || isForTests(pkg)
}

// inModule returns an import path relative to this module, and whether it belongs to it.
func inModule(importPath string) (string, bool) {
	return strings.TrimPrefix(strings.TrimPrefix(importPath, module), "/"), under(importPath, module)
}

func checkTheirs(t *testing.T, imp imported) {
	for _, m := range nowhere {
		if under(imp.path, m) {
			t.Errorf("%q imports %q: it belongs in a nested module (bench, compat), never in the library's go.mod", imp.pkg, imp.path)
		}
	}
	if usesRuntime := under(imp.path, "sigs.k8s.io/controller-runtime") || imp.path == module+"/controller/fake"; usesRuntime {
		require.Equal(t, "controller/fake", imp.pkg, "it imports %q: no other package may compile controller-runtime", imp.path)
	}
	if imp.test {
		return
	}
	for m, homes := range leaves {
		// raft-boltdb begins with raft's name: a plain prefix covers both.
		if !strings.HasPrefix(imp.path, m) {
			continue
		}
		atHome := slices.ContainsFunc(homes, func(h string) bool { return imp.pkg == h || (h != "" && under(imp.pkg, h)) })
		if !atHome && !strings.HasPrefix(imp.pkg, "examples") {
			t.Errorf("%q imports %q: heavy dependencies live in %q only, so that other packages stay light", imp.pkg, imp.path, homes)
		}
	}
}

// longestPrefix returns the longest key of a table that is pkg or a directory above it.
func longestPrefix[V any](table map[string]V, pkg string) (string, bool) {
	for ; pkg != "."; pkg = path.Dir(pkg) {
		if _, ok := table[pkg]; ok {
			return pkg, true
		}
	}
	return "", false
}

func (r rule) allows(target string) bool {
	return slices.ContainsFunc(r.may, func(m string) bool {
		if base, ok := strings.CutSuffix(m, "/..."); ok {
			return under(target, base)
		}
		return target == m
	})
}

func under(p, base string) bool { return p == base || strings.HasPrefix(p, base+"/") }

func packages(t *testing.T, root string) []string {
	var out []string
	for _, imp := range imports(t, root) {
		if !slices.Contains(out, imp.pkg) {
			out = append(out, imp.pkg)
		}
	}
	return out
}

func imports(t *testing.T, root string) []imported {
	t.Helper()
	var out []imported
	err := filepath.WalkDir(root, func(file string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		rel, err := filepath.Rel(root, file)
		if err != nil {
			return err
		}
		if d.IsDir() {
			if rel != "." && outsideModule(file, d) {
				return filepath.SkipDir
			}
			return nil
		}
		if !strings.HasSuffix(file, ".go") {
			return nil
		}
		f, err := parser.ParseFile(token.NewFileSet(), file, nil, parser.ImportsOnly)
		if err != nil {
			return err
		}
		pkg := path.Dir(filepath.ToSlash(rel))
		if pkg == "." {
			pkg = ""
		}
		for _, s := range f.Imports {
			p, err := strconv.Unquote(s.Path.Value)
			if err != nil {
				return err
			}
			out = append(out, imported{pkg, p, strings.HasSuffix(file, "_test.go")})
		}
		return nil
	})
	require.NoError(t, err)
	return out
}

func nestedModule(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, "go.mod"))
	return err == nil
}
