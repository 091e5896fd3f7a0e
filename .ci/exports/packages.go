package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// packages holds the declarations of the module's packages, by directory. The root is ".".
type packages map[string]*declarations

type declarations struct {
	kinds   map[string]string     // const, var, func or type, by name
	types   map[string][]typeDecl // a type can be declared once for each operating system
	methods map[string][]string   // by receiver type
}

type typeDecl struct {
	spec *ast.TypeSpec
	file *ast.File
}

// parseModule parses the module at root, without its tests, commands and nested modules.
func parseModule(root string) (packages, error) {
	all := packages{}
	err := filepath.WalkDir(root, func(name string, d fs.DirEntry, err error) error {
		if err != nil || name == root {
			return err
		}
		if d.IsDir() {
			if _, err := os.Stat(filepath.Join(name, "go.mod")); err == nil || d.Name() == "testdata" || strings.ContainsAny(d.Name()[:1], "._") {
				return filepath.SkipDir
			}
			return nil
		}
		if !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") {
			return nil
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
		if err != nil || file.Name.Name == "main" {
			return err
		}
		dir, err := filepath.Rel(root, filepath.Dir(name))
		if err == nil {
			all.add(filepath.ToSlash(dir), file)
		}
		return err
	})
	return all, err
}

func (p packages) add(dir string, file *ast.File) {
	if p[dir] == nil {
		p[dir] = &declarations{map[string]string{}, map[string][]typeDecl{}, map[string][]string{}}
	}
	d := p[dir]
	for _, decl := range file.Decls {
		switch decl := decl.(type) {
		case *ast.FuncDecl:
			if decl.Recv == nil {
				d.kinds[decl.Name.Name] = "func"
				continue
			}
			_, receiver := typeName(decl.Recv.List[0].Type)
			d.methods[receiver] = append(d.methods[receiver], decl.Name.Name)
		case *ast.GenDecl:
			for _, spec := range decl.Specs {
				switch spec := spec.(type) {
				case *ast.ValueSpec:
					for _, name := range spec.Names {
						d.kinds[name.Name] = decl.Tok.String()
					}
				case *ast.TypeSpec:
					d.kinds[spec.Name.Name] = "type"
					d.types[spec.Name.Name] = append(d.types[spec.Name.Name], typeDecl{spec, file})
				}
			}
		}
	}
}

// names returns the sorted lines of the list.
func (p packages) names() []string {
	var lines []string
	for dir, d := range p {
		for name, kind := range d.kinds {
			if !public(dir, name) {
				continue
			}
			lines = append(lines, dir+" "+name+" "+kind)
			w := memberWalk{packages: p, seen: map[[2]string]bool{}}
			for _, member := range w.named(dir, name, true) {
				lines = append(lines, dir+" "+name+"."+member)
			}
		}
	}
	slices.Sort(lines)
	return slices.Compact(lines)
}

// public reports whether another module can refer to a name of the package in dir.
func public(dir, name string) bool {
	return token.IsExported(name) && !slices.Contains(strings.Split(dir, "/"), "internal")
}

// memberWalk collects the exported members of one type, each as "Name kind".
type memberWalk struct {
	packages packages
	seen     map[[2]string]bool // types can embed pointers to each other
}

func (w memberWalk) named(dir, name string, withMethods bool) []string {
	d := w.packages[dir]
	if d == nil || w.seen[[2]string{dir, name}] {
		return nil
	}
	w.seen[[2]string{dir, name}] = true
	var members []string
	for _, method := range d.methods[name] {
		if withMethods && token.IsExported(method) {
			members = append(members, method+" method")
		}
	}
	for _, t := range d.types[name] {
		// An alias has the methods of its target. A defined type has only the fields.
		members = append(members, w.expression(dir, t.file, t.spec.Type, withMethods && t.spec.Assign.IsValid())...)
	}
	return members
}

func (w memberWalk) expression(dir string, file *ast.File, e ast.Expr, withMethods bool) []string {
	switch e := e.(type) {
	case *ast.StructType:
		return w.fields(dir, file, e.Fields, "field")
	case *ast.InterfaceType:
		return w.fields(dir, file, e.Methods, "method")
	}
	qualifier, name := typeName(e)
	if qualifier != "" {
		dir = importedDir(file, qualifier)
	}
	if public(dir, name) {
		return nil // its members are listed under its own name
	}
	return w.named(dir, name, withMethods)
}

func (w memberWalk) fields(dir string, file *ast.File, list *ast.FieldList, kind string) []string {
	var members []string
	for _, field := range list.List {
		if len(field.Names) == 0 {
			if _, name := typeName(field.Type); token.IsExported(name) {
				members = append(members, name+" embedded")
			}
			members = append(members, w.expression(dir, file, field.Type, true)...)
		}
		for _, name := range field.Names {
			if !name.IsExported() {
				continue
			}
			members = append(members, name.Name+" "+kind)
			if nested, ok := field.Type.(*ast.StructType); ok {
				for _, member := range w.fields(dir, file, nested.Fields, kind) {
					members = append(members, name.Name+"."+member)
				}
			}
		}
	}
	return members
}

// typeName returns the parts of T or pkg.T, without pointers and type arguments. Both are empty for a type literal.
func typeName(e ast.Expr) (qualifier, name string) {
	switch e := e.(type) {
	case *ast.Ident:
		return "", e.Name
	case *ast.SelectorExpr:
		_, qualifier = typeName(e.X)
		return qualifier, e.Sel.Name
	case *ast.StarExpr:
		return typeName(e.X)
	case *ast.IndexExpr:
		return typeName(e.X)
	case *ast.IndexListExpr:
		return typeName(e.X)
	}
	return "", ""
}

// importedDir returns the directory of the package that file imports as name, or "" if it is not below the module's root.
func importedDir(file *ast.File, name string) string {
	for _, spec := range file.Imports {
		dir, ours := strings.CutPrefix(strings.Trim(spec.Path.Value, `"`), module+"/")
		named := (spec.Name == nil && path.Base(dir) == name) || (spec.Name != nil && spec.Name.Name == name)
		if ours && named {
			return dir
		}
	}
	return ""
}
