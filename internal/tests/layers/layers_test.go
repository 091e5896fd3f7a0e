package layers_test

import (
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
		checkOurs(t, imp)
		checkTheirs(t, imp)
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
	r, ok := ruleFor("scheduler/plugins")
	require.True(t, ok)
	require.False(t, r.allows("apiserver"), "a rule that allows everything checks nothing")
	require.True(t, r.allows("scheduler"))
}

// TestClientsDoNotImportTheControlPlane holds whatever the rules allow.
func TestClientsDoNotImportTheControlPlane(t *testing.T) {
	for _, imp := range imports(t, "../../..") {
		top, _, _ := strings.Cut(imp.pkg, "/")
		if !imp.test && slices.Contains([]string{"cli", "container", "dashboard", "gateway"}, top) {
			require.False(t, under(imp.path, module+"/internal/plane"),
				"%q imports %q: what clients share with the control plane belongs below internal/unit", imp.pkg, imp.path)
		}
	}
}

func checkOurs(t *testing.T, imp imported) {
	target, ok := strings.CutPrefix(imp.path, module)
	if !ok {
		return
	}
	target = strings.TrimPrefix(target, "/")
	if imp.test || strings.HasSuffix(imp.pkg, "test") {
		return // tests and ...test packages are leaves: they may import anything
	}
	if strings.HasSuffix(target, "test") && !slices.Contains([]string{"examples/simulate", "controller/controllertest/assets"}, imp.pkg) { // these are for tests, too
		t.Errorf("%q imports %q: ...test packages are for tests", imp.pkg, target)
	}
	r, ok := ruleFor(imp.pkg)
	if !ok {
		t.Errorf("package %q has no rule: add it to internal/tests/layers with a reason", imp.pkg)
		return
	}
	if target == "internal/files" && !under(imp.pkg, "examples") {
		return // the one way to write and remove files
	}
	model := []string{"internal/unit/unitstate", "internal/unit/unitstatus", "internal/unit/unitneeds"}
	if slices.Contains(model, target) && r.allows("agent") && !under(imp.pkg, "examples") {
		return // the one way to read the state of a unit
	}
	if target == "internal/private" && !under(imp.pkg, "examples") {
		return // the one way to keep a field out of the API
	}
	if (target == "internal/collection/ordered" || target == "internal/collection/syncmap") && !under(imp.pkg, "examples") {
		return // the one way to keep these containers from being compiled in every importer
	}
	if target == "internal/conn/undecodable" && !under(imp.pkg, "examples") {
		return // the one way to get past an object that cannot be decoded
	}
	if target == "internal/telemetry/origin" && !under(imp.pkg, "examples") {
		return // the one way to say why a request is made
	}
	if (target == "internal/yamlfile" || target == "internal/files/textfile") && !under(imp.pkg, "examples") {
		return // the one way to read hand-written input
	}
	if !r.allows(target) {
		t.Errorf("%q must not import %q: %s", imp.pkg, target, r.because)
	}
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

// ruleFor finds the rule of the longest path that covers pkg.
func ruleFor(pkg string) (rule, bool) {
	best, found := rule{}, false
	for _, r := range rules {
		covers := r.pkg == pkg || (r.pkg != "" && under(pkg, r.pkg))
		if covers && (!found || len(r.pkg) > len(best.pkg)) {
			best, found = r, true
		}
	}
	return best, found
}

func (r rule) allows(target string) bool {
	return slices.ContainsFunc(r.may, func(m string) bool {
		if base, ok := strings.CutSuffix(m, "/..."); ok {
			return under(target, base)
		}
		return target == m
	}) || (r.pkg != "" && target == r.pkg)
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
