package source

import (
	"bytes"
	"cmp"
	"fmt"
	"go/ast"
	"go/printer"
	"go/token"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Reach reports which part of the reconcilers' code has run. That is the Reconcile methods and the functions that they may call.
type Reach struct {
	Ran, Statements int
	Missed          []Branch // the largest first
}

// Branch is code that has not run, although the code before it has.
type Branch struct {
	Place      string // such as controller/cache.go:12
	Condition  string // under which it runs
	Statements int    // including those of the functions that it calls and that have not run either
}

// block is a line of a coverage profile.
type block struct {
	start, end int // see offset
	statements int
	ran        bool
}

func offset(line, column int) int { return line<<12 + min(column, 1<<12-1) }

var profileLine = regexp.MustCompile(`(?m)^(.+):(\d+)\.(\d+),(\d+)\.(\d+) (\d+) (\d+)$`)

// coverage is the state of one call of Reach.
type coverage struct {
	*Program
	blocks map[string][]block // by file
	missed []Branch
}

// Reach evaluates a coverage profile. Files that it lacks do not count.
func (p *Program) Reach(profile string) Reach {
	c := &coverage{Program: p, blocks: map[string][]block{}}
	for _, m := range profileLine.FindAllStringSubmatch(profile, -1) {
		number := func(i int) int {
			n, _ := strconv.Atoi(m[i]) // digits
			return n
		}
		b := block{start: offset(number(2), number(3)), end: offset(number(4), number(5)), statements: number(6), ran: number(7) > 0}
		c.blocks[m[1]] = append(c.blocks[m[1]], b)
	}
	var out Reach
	for _, f := range p.functions {
		if f.reconciles {
			ran, all := c.count(f, f.Body.List)
			out.Ran, out.Statements = out.Ran+ran, out.Statements+all
			c.findBranches(f)
		}
	}
	slices.SortStableFunc(c.missed, func(a, b Branch) int { return b.Statements - a.Statements })
	out.Missed = c.missed
	return out
}

// count returns how many statements of a list have run, and how many it has.
func (c *coverage) count(f *function, list []ast.Stmt) (ran, all int) {
	if len(list) == 0 {
		return 0, 0
	}
	start, end := c.positions.Position(list[0].Pos()), c.positions.Position(list[len(list)-1].End())
	for _, b := range c.blocks[f.file.name] {
		if b.end > offset(start.Line, start.Column) && b.start < offset(end.Line, end.Column) {
			if all += b.statements; b.ran {
				ran += b.statements
			}
		}
	}
	return ran, all
}

func (c *coverage) findBranches(f *function) {
	if f.Name.Name == "Reconcile" {
		c.check(f, f.Body.List, "if "+c.text(f.Recv)+"Reconcile is called")
	}
	ast.Inspect(f.Body, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.IfStmt:
			if c.hasRun(f, n) {
				c.check(f, n.Body.List, "if "+c.condition(n))
			}
			if other, ok := n.Else.(*ast.BlockStmt); ok && c.hasRun(f, n) {
				c.check(f, other.List, "unless "+c.condition(n))
			} else if n.Else != nil && c.hasRun(f, n) {
				c.check(f, []ast.Stmt{n.Else}, "unless "+c.condition(n))
			}
		case *ast.RangeStmt:
			if c.hasRun(f, n) {
				c.check(f, n.Body.List, "for each of "+c.text(n.X))
			}
		case *ast.ForStmt:
			if c.hasRun(f, n) {
				c.check(f, n.Body.List, "while "+c.text(n.Cond))
			}
		case *ast.SwitchStmt:
			c.checkCases(f, n, c.text(n.Tag), n.Body)
		case *ast.TypeSwitchStmt:
			c.checkCases(f, n, c.text(n.Assign), n.Body)
		case *ast.SelectStmt:
			c.checkSelect(f, n)
		case *ast.FuncLit:
			c.checkLiteral(f, n)
		case *ast.CommClause:
			c.checkRest(f, n.Body)
		case *ast.BlockStmt:
			c.checkRest(f, n.List)
		case *ast.CaseClause:
			c.checkRest(f, n.Body)
		}
		return true
	})
}

func (c *coverage) hasRun(f *function, s ast.Stmt) bool {
	ran, _ := c.count(f, []ast.Stmt{s})
	return ran > 0
}

func (c *coverage) checkCases(f *function, s ast.Stmt, subject string, body *ast.BlockStmt) {
	if !c.hasRun(f, s) {
		return
	}
	for _, item := range body.List {
		clause := item.(*ast.CaseClause)
		var values []string
		for _, value := range clause.List {
			values = append(values, c.text(value))
		}
		condition := strings.Join(values, " or ")
		switch {
		case len(values) == 0:
			condition = strings.TrimSpace("no case matches " + subject)
		case subject != "":
			condition = subject + " is " + condition
		}
		c.check(f, clause.Body, "if "+condition)
	}
}

func (c *coverage) checkSelect(f *function, s *ast.SelectStmt) {
	if !c.hasRun(f, s) {
		return
	}
	for _, item := range s.Body.List {
		clause := item.(*ast.CommClause)
		c.check(f, clause.Body, "if select chooses "+cmp.Or(c.text(clause.Comm), "default"))
	}
}

// checkLiteral notes a function literal that was created, but never called. The block that creates it ends where its body begins.
func (c *coverage) checkLiteral(f *function, literal *ast.FuncLit) {
	if c.hasRun(f, &ast.ExprStmt{X: literal.Type}) {
		c.check(f, literal.Body.List, "if "+c.text(literal.Type)+" is called")
	}
}

// checkRest finds the statements after one that has always returned.
func (c *coverage) checkRest(f *function, list []ast.Stmt) {
	for i := len(list) - 1; i >= 0; i-- {
		if !c.hasRun(f, list[i]) {
			continue
		}
		condition := fmt.Sprint("if the statement in line ", c.positions.Position(list[i].Pos()).Line, " does not return")
		if guard, ok := list[i].(*ast.IfStmt); ok && guard.Else == nil && c.hasRun(f, guard.Body) {
			condition = "unless " + c.condition(guard)
		}
		c.check(f, list[i+1:], condition)
		return
	}
}

// check notes a list of statements if none of them has run.
func (c *coverage) check(f *function, list []ast.Stmt, condition string) {
	ran, size := c.count(f, list)
	if ran > 0 || size == 0 {
		return
	}
	c.visit(c.mentioned(list...), func(callee *function) bool {
		ran, all := c.count(callee, callee.Body.List)
		if ran > 0 || callee == f {
			return false
		}
		size += all
		return true
	})
	dir, name := path.Split(f.file.name)
	place := fmt.Sprintf("%s/%s:%d", path.Base(dir), name, c.positions.Position(list[0].Pos()).Line)
	c.missed = append(c.missed, Branch{Place: place, Condition: condition, Statements: size})
}

func (c *coverage) condition(s *ast.IfStmt) string {
	return strings.TrimPrefix(c.text(s.Init)+"; "+c.text(s.Cond), "; ")
}

// text returns the source of a node on one line, or an empty string for nil.
func (c *coverage) text(n ast.Node) string {
	if receiver, ok := n.(*ast.FieldList); ok {
		if receiver.NumFields() == 0 {
			return ""
		}
		return strings.TrimPrefix(c.text(receiver.List[0].Type), "*") + "."
	}
	var out bytes.Buffer
	if n == nil || printer.Fprint(&out, token.NewFileSet(), n) != nil {
		return ""
	}
	return strings.Join(strings.Fields(out.String()), " ")
}
