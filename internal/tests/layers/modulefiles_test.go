package layers_test

import (
	"bytes"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// moduleFiles matches the ways to find a module's files, in a script or in the arguments of exec.Command.
var moduleFiles = regexp.MustCompile(strings.Join([]string{
	`\bmod[", ]+download\b.*(-json|@)`,
	`\blist\b.* "?-m\b.*-json`,
	`\blist\b.*\{\{[^}]*\.(Dir|GoMod)\b`,
	`\bGOMODCACHE\b`,
	`/pkg/mod\b`,
}, "|"))

// moduleFileUsers lists, by reason, the files that may match moduleFiles.
var moduleFileUsers = map[string][]string{
	"chooses where the cache is":            {".ci/run", ".ci/clone-as-nobody"},
	"removes Keelson itself from the cache": {".ci/getting-started", ".ci/setup-envtest"},
	"has the patterns":                      {"internal/tests/layers/modulefiles_test.go"},
}

// TestModulesAreOnlyImported keeps Go files and scripts from using the module proxy to get another project's files.
func TestModulesAreOnlyImported(t *testing.T) {
	root := os.DirFS("../../..")
	found := map[string]string{}
	require.NoError(t, fs.WalkDir(root, ".", func(file string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		hidden := strings.HasPrefix(d.Name(), ".") && !slices.Contains([]string{".", ".ci", ".github"}, file)
		if d.IsDir() && (hidden || d.Name() == "testdata") {
			return fs.SkipDir
		}
		if !d.Type().IsRegular() || !slices.Contains([]string{".go", ".sh", ".yml", ""}, path.Ext(file)) {
			return nil
		}
		text, err := fs.ReadFile(root, file)
		if bytes.IndexByte(text, 0) >= 0 {
			return nil // a binary that was built in the checkout
		}
		for line := range strings.Lines(string(text)) {
			if mentionsModuleFiles(line) {
				found[file] = strings.TrimSpace(line)
			}
		}
		return err
	}))
	for _, files := range moduleFileUsers {
		for _, file := range files {
			require.Contains(t, found, file, "moduleFileUsers: the entry is no longer needed: remove it")
			delete(found, file)
		}
	}
	require.Empty(t, found, "require the module and import its packages, or take programs and manifests from the caller")
}

// mentionsModuleFiles first looks for words, which is much faster than the expression.
func mentionsModuleFiles(line string) bool {
	has := func(word string) bool { return strings.Contains(line, word) }
	return slices.ContainsFunc([]string{"download", "list", "GOMODCACHE", "pkg/mod"}, has) && moduleFiles.MatchString(line)
}

func TestModuleFilesAreRecognized(t *testing.T) {
	for line, want := range map[string]bool{
		`exec.Command("go", "mod", "download", "-json", module)`: true,
		`go -C / mod download example.com/project@v1.0.0`:        true,
		`exec.Command("go", "list", "-m", "-json", module)`:      true,
		`exec.Command("go", "list", "-f", "{{.Dir}}", path)`:     true,
		`go list -m -f '{{ .GoMod }}' example.com/project`:       true,
		`cp -r "$(go env GOMODCACHE)/$module" .`:                 true,
		`cp -r ~/go/pkg/mod/example.com .`:                       true,
		`go -C compat mod download`:                              false,
		`go list -m -f '{{.Version}}' k8s.io/kubectl`:            false,
		`go install example.com/project/cmd/tool@v1.0.0`:         false,
	} {
		require.Equal(t, want, mentionsModuleFiles(line), line)
	}
}
