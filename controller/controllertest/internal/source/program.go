package source

import (
	"cmp"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

const keelsonModule = "github.com/keelson-dev/keelson"

// Program holds the packages of the operator that a test uses.
type Program struct {
	positions *token.FileSet
	modules   map[string]string // directories by module path
	packages  map[string]*pkg   // by import path
	functions []*function       // those of the reconcilers first
	named     map[string][]*function
	values    map[string][]ast.Node // of package variables and constants, by name
	jsonNames map[string]string     // of struct fields, by their Go names
}

type pkg struct {
	name      string
	constants map[string]expression // and variables
}

type file struct {
	name    string // as in a coverage profile
	pkg     *pkg
	imports []*ast.ImportSpec
}

// expression is an expression with the file that gives meaning to its names.
type expression struct {
	ast.Expr
	file *file
}

type function struct {
	*ast.FuncDecl
	file       *file
	reconciles bool // a Reconcile method may call it
}

// Load parses the test's package in dir, and what it imports from the modules around dir and from the directories that replace modules.
// Generated files and Keelson are left out, and so are test files without a reconciler. What cannot be read is missing from the result.
func Load(dir string) *Program {
	p := &Program{
		positions: token.NewFileSet(), modules: map[string]string{}, packages: map[string]*pkg{}, named: map[string][]*function{},
		values: map[string][]ast.Node{}, jsonNames: map[string]string{},
	}
	if own := p.findModules(dir); own != "" {
		p.load(own, dir, true)
	}
	roots := p.named["Reconcile"]
	if len(roots) == 0 { // the reconcilers are function literals
		roots = p.functions
	}
	p.visit(roots, func(f *function) bool {
		f.reconciles = true
		return true
	})
	others := slices.DeleteFunc(slices.Clone(p.functions), func(f *function) bool { return f.reconciles })
	p.functions = append(slices.DeleteFunc(p.functions, func(f *function) bool { return !f.reconciles }), others...)
	return p
}

// IsEmpty reports whether no code was found.
func (p *Program) IsEmpty() bool { return len(p.functions) == 0 }

var (
	moduleLine  = regexp.MustCompile(`(?m)^module\s+"?([^\s"]+)`)
	replaceLine = regexp.MustCompile(`(?m)^\s*(?:replace\s+)?([^\s/]\S*)(?:\s+v\S+)?\s+=>\s+("[^"]+"|\S+)\s*(?://.*)?$`)
)

// findModules notes the modules whose source is at hand, and returns the import path of dir.
func (p *Program) findModules(dir string) (own string) {
	for root, below := dir, ""; ; root, below = filepath.Dir(root), path.Join(filepath.Base(root), below) {
		data, _ := os.ReadFile(filepath.Join(root, "go.mod")) // most directories have none
		if m := moduleLine.FindSubmatch(data); m != nil {
			p.modules[string(m[1])], own = cmp.Or(p.modules[string(m[1])], root), cmp.Or(own, path.Join(string(m[1]), below))
		}
		for _, m := range replaceLine.FindAllStringSubmatch(string(data), -1) {
			target := filepath.FromSlash(strings.Trim(m[2], `"`))
			if !filepath.IsAbs(target) {
				target = filepath.Join(root, target)
			}
			p.modules[m[1]] = cmp.Or(p.modules[m[1]], target)
		}
		if filepath.Dir(root) == root {
			return own
		}
	}
}

// moduleOf returns the innermost known module that has a package, or an empty string.
func (p *Program) moduleOf(importPath string) string {
	for _, module := range slices.Backward(slices.Sorted(maps.Keys(p.modules))) {
		if strings.HasPrefix(importPath+"/", module+"/") {
			return module
		}
	}
	return ""
}

func (p *Program) load(importPath, dir string, withTests bool) {
	own := &pkg{constants: map[string]expression{}}
	p.packages[importPath] = own
	entries, _ := os.ReadDir(dir) // see Load
	for _, entry := range entries {
		isTest := strings.HasSuffix(entry.Name(), "_test.go")
		isSkipped := filepath.Ext(entry.Name()) != ".go" || (isTest && !withTests)
		if isSkipped || (!isTest && p.moduleOf(importPath) == keelsonModule) {
			continue
		}
		const mode = parser.ParseComments | parser.SkipObjectResolution
		syntax, err := parser.ParseFile(p.positions, filepath.Join(dir, entry.Name()), nil, mode)
		if err != nil || ast.IsGenerated(syntax) {
			continue
		}
		own.name = strings.TrimSuffix(syntax.Name.Name, "_test")
		p.declare(syntax, &file{name: importPath + "/" + entry.Name(), pkg: own, imports: syntax.Imports}, !isTest || hasReconciler(syntax))
		for _, spec := range syntax.Imports {
			imported, _ := strconv.Unquote(spec.Path.Value) // it has been parsed
			if module := p.moduleOf(imported); module != "" && p.packages[imported] == nil {
				p.load(imported, filepath.Join(p.modules[module], filepath.FromSlash(strings.TrimPrefix(imported, module))), false)
			}
		}
	}
}

func hasReconciler(syntax *ast.File) bool {
	return slices.ContainsFunc(syntax.Decls, func(decl ast.Decl) bool {
		f, ok := decl.(*ast.FuncDecl)
		return ok && f.Name.Name == "Reconcile"
	})
}

var jsonTag = regexp.MustCompile(`json:"(\w+)`)

func (p *Program) declare(syntax *ast.File, in *file, withFunctions bool) {
	ast.Inspect(syntax, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.FuncDecl:
			if n.Body != nil && withFunctions {
				f := &function{FuncDecl: n, file: in}
				p.functions, p.named[n.Name.Name] = append(p.functions, f), append(p.named[n.Name.Name], f)
			}
			return false
		case *ast.ValueSpec:
			for i, value := range n.Values[:min(len(n.Values), len(n.Names))] {
				in.pkg.constants[n.Names[i].Name] = expression{Expr: value, file: in}
				p.values[n.Names[i].Name] = append(p.values[n.Names[i].Name], value)
			}
		case *ast.Field:
			if m := jsonTag.FindStringSubmatch(cmp.Or(n.Tag, &ast.BasicLit{}).Value); m != nil && len(n.Names) == 1 {
				p.jsonNames[n.Names[0].Name] = m[1]
			}
		}
		return true
	})
}

// imported returns the package that a name stands for in a file, or nil.
func (p *Program) imported(in *file, name string) *pkg {
	for _, spec := range in.imports {
		other := p.packages[strings.Trim(spec.Path.Value, `"`)]
		if other != nil && cmp.Or(spec.Name, &ast.Ident{Name: other.name}).Name == name {
			return other
		}
	}
	return nil
}

// mentioned returns the functions whose names occur in the statements, or in the values of the package variables that those name.
func (p *Program) mentioned(list ...ast.Stmt) (out []*function) {
	queue, seen := []ast.Node{&ast.BlockStmt{List: list}}, map[string]bool{}
	for ; len(queue) > 0; queue = queue[1:] {
		for n := range ast.Preorder(queue[0]) {
			if name, ok := n.(*ast.Ident); ok && !seen[name.Name] {
				seen[name.Name] = true
				out, queue = append(out, p.named[name.Name]...), append(queue, p.values[name.Name]...)
			}
		}
	}
	return out
}

// visit calls enter once for each of the functions, and for those that they mention if it returns true.
func (p *Program) visit(functions []*function, enter func(*function) bool) {
	seen := map[*function]bool{}
	for queue := slices.Clone(functions); len(queue) > 0; queue = queue[1:] {
		if f := queue[0]; !seen[f] {
			if seen[f] = true; enter(f) {
				queue = append(queue, p.mentioned(f.Body)...)
			}
		}
	}
}
