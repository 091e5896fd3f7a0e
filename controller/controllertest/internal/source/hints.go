package source

import (
	"go/ast"
	"go/token"
	"go/types"
	"regexp"
	"slices"
	"strings"
)

// Hint is a value that the code distinguishes from others, for a field or for a key of the metadata.
type Hint struct {
	Subject
	Value    any    // a string or an int64
	Guessed  bool   // the code reads the key, and compares it with nothing
	Written  bool   // the code also sets or removes the key
	Function string // that has it
}

// Subject is the field or key that an expression reads.
type Subject struct {
	Map  string // "annotations" or "labels", or empty for a field
	Key  string
	Path string // the JSON names of the field and of as many of its ancestors as are known, such as "spec.tls.mode"
}

// usableText matches the strings that fit in a replay line.
var usableText = regexp.MustCompile(`^[\w./:@=*-]{1,100}$`)

// Hints returns the values that the code compares fields with, and the keys that it reads. Those of the reconcilers come first.
func (p *Program) Hints() []Hint {
	c := &collector{written: map[Subject]bool{}}
	for _, f := range p.functions {
		c.scope = newScope(p, f)
		ast.Inspect(f.Body, c.inspect)
	}
	var out []Hint
	for _, h := range c.hints {
		h.Written = c.written[h.Subject]
		isKnown := slices.ContainsFunc(out, func(other Hint) bool { return other.Subject == h.Subject && other.Value == h.Value })
		isCompared := slices.ContainsFunc(c.hints, func(other Hint) bool { return other.Subject == h.Subject && !other.Guessed })
		if !isKnown && (!h.Guessed || !isCompared) {
			out = append(out, h)
		}
	}
	return out
}

// collector is the state of one call of Hints.
type collector struct {
	*scope
	hints   []Hint
	written map[Subject]bool
}

func (c *collector) inspect(n ast.Node) bool {
	switch n := n.(type) {
	case *ast.AssignStmt:
		for _, value := range n.Rhs {
			ast.Inspect(value, c.inspect)
		}
		for _, target := range n.Lhs {
			if index, ok := target.(*ast.IndexExpr); ok {
				c.written[c.subject(index, 0)] = true
			}
		}
		c.define(n)
		return false
	case *ast.KeyValueExpr:
		if key, ok := c.constant(n.Key).(string); ok {
			c.written[Subject{Map: annotations, Key: key}], c.written[Subject{Map: labels, Key: key}] = true, true
		}
	case *ast.IndexExpr:
		c.read(c.subject(n, 0))
	case *ast.BinaryExpr:
		c.compare(n.X, n.Op, n.Y)
		c.compare(n.Y, n.Op, n.X)
	case *ast.SwitchStmt:
		c.define(n.Init)
		for _, clause := range n.Body.List {
			for _, value := range clause.(*ast.CaseClause).List {
				c.compare(n.Tag, token.EQL, value)
			}
		}
	case *ast.CallExpr:
		c.call(n)
	default:
		c.define(n)
	}
	return true
}

func (c *collector) read(s Subject) {
	if s.Map != "" {
		c.hints = append(c.hints, Hint{Subject: s, Value: "true", Guessed: true, Function: c.function.Name.Name})
	}
}

func (c *collector) add(s Subject, value any) {
	if n, ok := value.(int64); ok && s.Map != "" {
		value = formatInt(n)
	}
	text, ok := value.(string)
	isUnusable := value == nil || (ok && !usableText.MatchString(text))
	if s == (Subject{}) || isUnusable {
		return
	}
	c.hints = append(c.hints, Hint{Subject: s, Value: value, Function: c.function.Name.Name})
}

// compare adds the values that decide a comparison of x with a constant.
func (c *collector) compare(x ast.Expr, op token.Token, other ast.Expr) {
	isOrder := slices.Contains([]token.Token{token.LSS, token.LEQ, token.GTR, token.GEQ}, op)
	if !isOrder && op != token.EQL && op != token.NEQ {
		return
	}
	s, value := c.subject(x, 0), c.constant(other)
	c.add(s, value)
	if n, ok := value.(int64); ok && isOrder {
		c.add(s, n+1)
		if n != 0 { // a negative number is rarely meant to work
			c.add(s, n-1)
		}
	}
}

var writerName = regexp.MustCompile(`(?i)^(set|add|put|with|remove|delete|clear)`)

func (c *collector) call(call *ast.CallExpr) {
	name := calleeOf(call)
	if s := c.accessed(call); s.Map != "" {
		if writerName.MatchString(name) {
			c.written[s] = true
			return
		}
		c.read(s)
		for _, arg := range call.Args {
			if value, ok := c.constant(arg).(string); ok && value != s.Key {
				c.add(s, value)
			}
		}
	}
	if len(call.Args) == 0 {
		return
	}
	first, last := call.Args[0], call.Args[len(call.Args)-1]
	switch s := c.subject(first, 0); {
	case name == "ParseBool":
		c.add(s, "true")
		c.add(s, "false")
	case slices.Contains([]string{"Atoi", "ParseInt", "ParseUint", "ParseFloat"}, name):
		c.add(s, "2")
	case name == "ParseDuration":
		c.add(s, "10m")
	case strings.HasPrefix(types.ExprString(call.Fun), "time.Parse"):
		c.add(c.subject(last, 0), "2000-01-01T00:00:00Z") // the start of virtual time
	case slices.Contains([]string{"EqualFold", "HasPrefix", "HasSuffix", "Contains"}, name):
		c.compare(first, token.EQL, last)
		c.compare(last, token.EQL, first)
		if list, ok := c.resolve(first).Expr.(*ast.CompositeLit); ok {
			for _, value := range list.Elts {
				c.compare(last, token.EQL, value)
			}
		}
	}
}
