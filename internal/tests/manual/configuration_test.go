package manual_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const configurationPage = "docs/configuration.md"

var (
	// fieldRow matches the first two cells of a row of fields: their names, and the packages that have them.
	fieldRow  = regexp.MustCompile(`(?m)^\| ([^|]+) \| (both|keelson|controlplane) \|`)
	fieldName = regexp.MustCompile("`(\\w+)`")
	variable  = regexp.MustCompile(`\bKEELSON_[A-Z0-9_]+`)
)

// configFields returns the exported fields of the struct Config in the package in dir, with those of an embedded controlplane.Config.
func configFields(t *testing.T, dir string) []string {
	paths, err := filepath.Glob(filepath.Join(dir, "*.go"))
	require.NoError(t, err)
	var names []string
	for _, path := range paths {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		require.NoError(t, err)
		for node := range ast.Preorder(file) {
			spec, ok := node.(*ast.TypeSpec)
			if !ok || spec.Name.Name != "Config" {
				continue
			}
			config, ok := spec.Type.(*ast.StructType)
			require.True(t, ok, "%s: Config is not declared as a struct", path)
			for _, field := range config.Fields.List {
				if types.ExprString(field.Type) == "controlplane.Config" {
					names = append(names, configFields(t, "controlplane")...)
					continue
				}
				require.NotEmpty(t, field.Names, "%s: this test cannot list the fields of an embedded struct", path)
				for _, name := range field.Names {
					names = append(names, name.Name)
				}
			}
		}
	}
	require.NotEmpty(t, names, "%s has no Config", dir)
	return slices.DeleteFunc(names, func(name string) bool { return !token.IsExported(name) })
}

// TestConfigReference requires the reference to list exactly the fields of both Config types, each with the packages that have it.
func TestConfigReference(t *testing.T) {
	t.Chdir("../../..") // the repository root
	want := map[string]string{}
	for _, name := range configFields(t, ".") {
		want[name] = "keelson"
	}
	for _, name := range configFields(t, "controlplane") {
		if want[name] == "" {
			want[name] = "controlplane"
		} else {
			want[name] = "both"
		}
	}

	page, err := os.ReadFile(configurationPage)
	require.NoError(t, err)
	listed := map[string]string{}
	for _, row := range fieldRow.FindAllStringSubmatch(string(page), -1) {
		for _, name := range fieldName.FindAllStringSubmatch(row[1], -1) {
			listed[name[1]] = row[2]
		}
	}
	require.Equal(t, want, listed, "update the tables in %s", configurationPage)
}

// TestEnvironmentReference requires the reference to name each KEELSON_ variable that is in a string literal outside the tests.
func TestEnvironmentReference(t *testing.T) {
	t.Chdir("../../..") // the repository root
	used := map[string]string{}
	for path, text := range sources(t, ".go") {
		if strings.HasSuffix(path, "_test.go") || !variable.MatchString(text) {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, text, parser.SkipObjectResolution)
		require.NoError(t, err)
		for node := range ast.Preorder(file) {
			if literal, ok := node.(*ast.BasicLit); ok {
				for _, name := range variable.FindAllString(literal.Value, -1) {
					used[name] = path
				}
			}
		}
	}
	require.NotEmpty(t, used)

	page, err := os.ReadFile(configurationPage)
	require.NoError(t, err)
	listed := variable.FindAllString(string(page), -1)
	for _, name := range slices.Sorted(maps.Keys(used)) {
		if !slices.Contains(listed, name) {
			t.Errorf("%s uses %s, which is missing from %s", used[name], name, configurationPage)
		}
	}
}
