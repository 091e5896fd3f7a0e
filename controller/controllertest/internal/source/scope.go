package source

import (
	"cmp"
	"go/ast"
	"go/token"
	"go/types"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

const (
	annotations = "annotations"
	labels      = "labels"
	maxDepth    = 8 // of definitions that refer to each other
)

// scope resolves the expressions of a function. It ignores blocks: a name means what was last assigned to it.
type scope struct {
	*Program
	function *function
	locals   map[string]ast.Expr
}

func newScope(p *Program, f *function) *scope {
	return &scope{Program: p, function: f, locals: map[string]ast.Expr{}}
}

// define notes the names that a node assigns. Of several results it takes the first.
func (s *scope) define(n ast.Node) {
	var names, values []ast.Expr
	switch n := n.(type) {
	case *ast.AssignStmt:
		names, values = n.Lhs, n.Rhs
	case *ast.RangeStmt:
		names, values = []ast.Expr{n.Value}, []ast.Expr{n.X}
	case *ast.ValueSpec:
		values = n.Values
		for _, name := range n.Names {
			names = append(names, name)
		}
	}
	for i, value := range values[:min(len(values), len(names))] {
		if name, ok := names[i].(*ast.Ident); ok {
			s.locals[name.Name] = value
		}
	}
}

// resolve replaces a name with its definition.
func (s *scope) resolve(x ast.Expr) expression {
	if name, ok := x.(*ast.Ident); ok && s.locals[name.Name] != nil {
		x = s.locals[name.Name]
	}
	return s.lookUp(expression{Expr: x, file: s.function.file})
}

// lookUp replaces the name of a package's constant or variable with its definition.
func (p *Program) lookUp(x expression) expression {
	switch e := x.Expr.(type) {
	case *ast.Ident:
		return cmp.Or(x.file.pkg.constants[e.Name], x)
	case *ast.SelectorExpr:
		if other := p.imported(x.file, types.ExprString(e.X)); other != nil {
			return cmp.Or(other.constants[e.Sel.Name], x)
		}
	}
	return x
}

// constant returns the string or int64 that an expression stands for, or nil.
func (s *scope) constant(x ast.Expr) any { return s.evaluate(s.resolve(x), 0) }

func (p *Program) evaluate(x expression, depth int) any {
	part := func(e ast.Expr) any { return p.evaluate(expression{Expr: e, file: x.file}, depth+1) }
	if depth > 2*maxDepth {
		return nil
	}
	switch e := x.Expr.(type) {
	case *ast.BasicLit:
		if n, err := strconv.ParseInt(e.Value, 0, 64); err == nil {
			return n
		}
		if text, err := strconv.Unquote(e.Value); err == nil && e.Kind == token.STRING {
			return text
		}
	case *ast.Ident, *ast.SelectorExpr:
		if definition := p.lookUp(x); definition != x {
			return p.evaluate(definition, depth+1)
		}
	case *ast.ParenExpr:
		return part(e.X)
	case *ast.CallExpr: // a conversion
		if len(e.Args) == 1 && p.named[calleeOf(e)] == nil && calleeOf(e) != "len" {
			return part(e.Args[0])
		}
	case *ast.UnaryExpr:
		if n, ok := part(e.X).(int64); ok && e.Op == token.SUB {
			return -n
		}
	case *ast.BinaryExpr:
		return operate(part(e.X), e.Op, part(e.Y))
	}
	return nil
}

func operate(x any, op token.Token, y any) any {
	switch a := x.(type) {
	case string:
		if b, ok := y.(string); ok && op == token.ADD {
			return a + b
		}
	case int64:
		if b, ok := y.(int64); ok {
			return map[token.Token]any{token.ADD: a + b, token.SUB: a - b, token.MUL: a * b}[op]
		}
	}
	return nil
}

func formatInt(n int64) string { return strconv.FormatInt(n, 10) }

func calleeOf(call *ast.CallExpr) string {
	name := types.ExprString(call.Fun)
	return name[strings.LastIndex(name, ".")+1:]
}

// passesOn matches the functions whose result stands for their first argument.
var passesOn = regexp.MustCompile(`^(string|u?int\d*|ToLower|ToUpper|TrimSpace|Deref|Atoi|ParseU?[iI]nt|Or)$`)

// subject returns what an expression reads, or the zero value.
func (s *scope) subject(x ast.Expr, depth int) Subject {
	if depth > maxDepth {
		return Subject{}
	}
	switch e := x.(type) {
	case *ast.ParenExpr:
		return s.subject(e.X, depth+1)
	case *ast.StarExpr:
		return s.subject(e.X, depth+1)
	case *ast.UnaryExpr:
		return s.subject(e.X, depth+1)
	case *ast.Ident: // a parameter is often named after its field
		return cmp.Or(s.subject(s.locals[e.Name], depth+1), Subject{Path: e.Name})
	case *ast.SelectorExpr:
		return s.field(e.X, e.Sel.Name, depth)
	case *ast.IndexExpr:
		key, ok := s.constant(e.Index).(string)
		if !ok {
			return s.subject(e.X, depth+1)
		}
		return keyOf(key, types.ExprString(e.X)+types.ExprString(s.resolve(e.X).Expr), types.ExprString(e.Index))
	case *ast.CallExpr:
		return s.result(e, depth)
	}
	return Subject{}
}

func (s *scope) field(of ast.Expr, name string, depth int) Subject {
	return Subject{Path: strings.TrimPrefix(s.subject(of, depth+1).Path+"."+cmp.Or(s.jsonNames[name], name), ".")}
}

// result returns what a call reads.
func (s *scope) result(call *ast.CallExpr, depth int) Subject {
	name := calleeOf(call)
	if accessed := s.accessed(call); accessed.Map != "" {
		return accessed
	}
	if len(call.Args) > 0 && passesOn.MatchString(name) {
		return s.subject(call.Args[0], depth+1)
	}
	if callees := s.named[name]; len(callees) == 1 {
		inner := newScope(s.Program, callees[0])
		for n := range ast.Preorder(callees[0].Body) {
			inner.define(n)
			if exit, ok := n.(*ast.ReturnStmt); ok && len(exit.Results) > 0 {
				if found := inner.subject(exit.Results[0], depth+3); found.Map != "" || strings.Contains(found.Path, ".") {
					return found
				}
			}
		}
	}
	if method, ok := call.Fun.(*ast.SelectorExpr); ok && len(call.Args) == 0 {
		return s.field(method.X, strings.TrimPrefix(name, "Get"), depth)
	}
	return Subject{}
}

// accessed returns the key that a call such as hasAnnotation(obj, key) is about, or the zero value.
func (s *scope) accessed(call *ast.CallExpr) Subject {
	context := calleeOf(call)
	for _, callee := range s.named[context] { // it may look up its parameter
		for n := range ast.Preorder(callee.Body) {
			if index, ok := n.(*ast.IndexExpr); ok && isParameter(callee, index.Index) {
				context += " " + types.ExprString(index.X)
			}
		}
	}
	for _, arg := range call.Args {
		key, ok := s.constant(arg).(string)
		if !ok {
			context += " " + types.ExprString(arg)
			continue
		}
		// Prometheus has methods such as WithLabelValues, and a message may name a key.
		if mapIn(context) != "" && len(call.Args) > 1 && !strings.HasSuffix(calleeOf(call), "Values") {
			return keyOf(key, context, "")
		}
		break
	}
	return Subject{}
}

func isParameter(f *function, x ast.Expr) bool {
	return slices.ContainsFunc(f.Type.Params.List, func(field *ast.Field) bool {
		return slices.ContainsFunc(field.Names, func(name *ast.Ident) bool { return name.Name == types.ExprString(x) })
	})
}

var (
	keySyntax = regexp.MustCompile(`^([a-z0-9.-]+/)?[A-Za-z0-9][\w.-]*$`)
	fieldPath = regexp.MustCompile(`^(spec|status|metadata)\.[^/]*$`) // which a function that validates labels may be given
)

// keyOf distinguishes annotations and labels from other maps, by the names of the map and of the key, or else by the key's prefix.
func keyOf(key, mapName, keyName string) Subject {
	which := cmp.Or(mapIn(mapName), mapIn(keyName))
	if prefix, _, ok := strings.Cut(key, "/"); ok && strings.Contains(prefix, ".") {
		which = cmp.Or(which, annotations)
	}
	if which == "" || !keySyntax.MatchString(key) || fieldPath.MatchString(key) {
		return Subject{}
	}
	return Subject{Map: which, Key: key}
}

func mapIn(name string) string {
	switch name = strings.ToLower(name); {
	case strings.Contains(name, "annot"):
		return annotations
	case strings.Contains(name, "label"):
		return labels
	}
	return ""
}
