package layers_test

import (
	"fmt"
	"go/ast"
	"go/doc"
	"go/format"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"
)

// TestExamplesCompileForUsers checks the program that a documentation page shows for each Example. go/doc builds it from the Example and
// the declarations of the same file that it uses.
func TestExamplesCompileForUsers(t *testing.T) {
	root := os.DirFS("../../..")
	require.NoError(t, fs.WalkDir(root, ".", func(dir string, d fs.DirEntry, err error) error {
		if err != nil || !d.IsDir() {
			return err
		}
		hidden := dir != "." && strings.HasPrefix(d.Name(), ".")
		if d.Name() == "internal" || d.Name() == "testdata" || hidden {
			return fs.SkipDir
		}
		for _, problem := range exampleProblems(t, root, dir) {
			t.Error(problem)
		}
		return nil
	}))
}

func TestBrokenExamplesAreFound(t *testing.T) {
	const external = `package p_test; import "` + module + `/p"; `
	for source, want := range map[string]string{
		external + `func Example() { p.New(shown()) }; func shown() {}`:         "",
		external + `func Example() { p.New(hidden()) }`:                         "declared in another file",
		external + `func Example() { p.New(shown) }; func shown() { hidden() }`: "uses hidden",
		external + `func Example() { p.ForTests() }`:                            "uses p.ForTests",
		external + `func Example() { p.New().Peek() }`:                          "uses Peek",
		external + `func Example() { p.New(split{}) }; type split struct{}`:     "uses split.Run",
		`package p_test; import "a/internal/b"; func Example() { b.New() }`:     "uses a/internal/b",
		`package p; func Example() { New() }`:                                   "package p_test",
	} {
		problems := exampleProblems(t, fstest.MapFS{
			"p/example_test.go": {Data: []byte(source)},
			"p/export_test.go":  {Data: []byte(`package p; var ForTests = f; func (*T) Peek() {}`)},
			"p/helper_test.go":  {Data: []byte(`package p_test; func hidden() {}; func (split) Run() {}`)},
		}, "p")
		require.Equal(t, want == "", len(problems) == 0, "%s: %s", source, problems)
		require.Contains(t, fmt.Sprint(problems), want, source)
	}
}

func exampleProblems(t *testing.T, root fs.FS, dir string) (problems []string) {
	names, err := fs.Glob(root, path.Join(dir, "*_test.go"))
	require.NoError(t, err)
	positions := token.NewFileSet()
	var tests []*ast.File
	for _, name := range names {
		source, err := fs.ReadFile(root, name)
		require.NoError(t, err)
		file, err := parser.ParseFile(positions, name, source, parser.ParseComments)
		require.NoError(t, err)
		tests = append(tests, file)
	}
	for i, file := range tests {
		for _, example := range doc.Examples(file) {
			where := fmt.Sprintf("%s: Example%s ", names[i], example.Name)
			switch pkg := file.Name.Name; {
			case pkg == "main": // a command's page has no examples
			case !strings.HasSuffix(pkg, "_test"):
				problems = append(problems, where+"must be in package "+pkg+"_test")
			case example.Play == nil:
				problems = append(problems, where+"uses a name that is declared in another file, or an import that needs an explicit name")
			default:
				var page strings.Builder
				require.NoError(t, format.Node(&page, positions, example.Play))
				program, err := parser.ParseFile(token.NewFileSet(), where, page.String(), 0)
				require.NoError(t, err)
				if missing := unavailable(program, path.Join(module, dir), tests); len(missing) > 0 {
					problems = append(problems, where+"uses "+strings.Join(missing, ", ")+", which users do not have")
				}
			}
		}
	}
	return problems
}

var majorVersion = regexp.MustCompile(`/v[2-9]$`)

// unavailable returns what an example program of the package pkg needs, but neither declares nor can import.
func unavailable(program *ast.File, pkg string, tests []*ast.File) []string {
	missing, imports := map[string]bool{}, map[string]string{}
	for _, spec := range program.Imports {
		imported := strings.Trim(spec.Path.Value, `"`)
		name := path.Base(majorVersion.ReplaceAllString(imported, ""))
		if spec.Name != nil {
			name = spec.Name.Name
		}
		imports[name] = imported
		if strings.Contains(imported+"/", "/internal/") {
			missing[imported] = true
		}
	}
	for _, id := range program.Unresolved { // it is exact enough, and go/types would need a build
		if imports[id.Name] == "" && types.Universe.Lookup(id.Name) == nil {
			missing[id.Name] = true
		}
	}
	shown, added := declarations(program), map[string]bool{} // added to pkg by its tests; a method is ".Name"
	for _, file := range tests {
		external := strings.HasSuffix(file.Name.Name, "_test")
		for name := range declarations(file) {
			receiver, method, isMethod := strings.Cut(name, ".")
			omittedMethod := isMethod && shown[receiver] && !shown[name]
			switch {
			case external && omittedMethod:
				missing[name] = true
			case !external && isMethod && ast.IsExported(receiver):
				added["."+method] = true
			case !external:
				added[name] = true
			}
		}
	}
	for node := range ast.Preorder(program) {
		if s, ok := node.(*ast.SelectorExpr); ok {
			switch from := imports[types.ExprString(s.X)]; {
			case from == pkg && added[s.Sel.Name]:
				missing[types.ExprString(s)] = true
			case from == "" && added["."+s.Sel.Name]:
				missing[s.Sel.Name] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(missing))
}

// declarations returns the top-level names of a file, and its methods as Type.Method.
func declarations(file *ast.File) map[string]bool {
	names := map[string]bool{}
	for name := range file.Scope.Objects { // it is exact for top-level names
		names[name] = true
	}
	for _, decl := range file.Decls {
		if f, ok := decl.(*ast.FuncDecl); ok && f.Recv != nil {
			receiver, _, _ := strings.Cut(types.ExprString(f.Recv.List[0].Type), "[")
			names[strings.TrimPrefix(receiver, "*")+"."+f.Name.Name] = true
		}
	}
	return names
}
