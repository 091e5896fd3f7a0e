// Conditions checks that the conditions in Go files are easy to read. One that mixes && and || has parentheses, and an if, for or case
// has at most three terms: give a longer condition, or a part of it, a name.
//
//	go run ./.ci/conditions       checks the files that are newer than the first release
//	go run ./.ci/conditions -w    also adds the missing parentheses
//
// Arguments name the files to check instead.
package main

import (
	"bytes"
	"flag"
	"fmt"
	"go/ast"
	"go/format"
	"go/parser"
	"go/token"
	"os"
	"os/exec"
	"slices"
	"strings"
)

const (
	firstRelease = "35b1a8a"
	maxTerms     = 3
)

func main() {
	write := flag.Bool("w", false, "add the missing parentheses")
	flag.Parse()
	if err := run(flag.Args(), *write); err != nil {
		fmt.Fprintln(os.Stderr, "conditions:", err)
		os.Exit(1)
	}
}

func run(paths []string, write bool) (err error) {
	if len(paths) == 0 {
		if paths, err = newFiles(); err != nil {
			return err
		}
	}
	var problems []string
	for _, path := range paths {
		found, err := checkFile(path, write)
		if err != nil {
			return err
		}
		problems = append(problems, found...)
	}
	if len(problems) > 0 {
		return fmt.Errorf("%d are hard to read:\n%s", len(problems), strings.Join(problems, "\n"))
	}
	return nil
}

// newFiles returns the Go files that the first release did not have under any name.
func newFiles() ([]string, error) {
	git := exec.Command("git", "diff", "-z", "-l0", "--find-renames", "--name-only", "--diff-filter=A", firstRelease, "--", "*.go")
	git.Stderr = os.Stderr
	out, err := git.Output()
	if err != nil {
		return nil, fmt.Errorf("listing the files that are newer than %s: %w", firstRelease, err)
	}
	return strings.FieldsFunc(string(out), func(r rune) bool { return r == 0 }), nil
}

func checkFile(path string, write bool) (problems []string, _ error) {
	source, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	positions := token.NewFileSet()
	file, err := parser.ParseFile(positions, path, source, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	for _, condition := range conditions(file) {
		if n := terms(condition); n > maxTerms {
			at := positions.Position(condition.Pos())
			problems = append(problems, fmt.Sprintf("%s: %d terms; name the condition or a part of it", at, n))
		}
	}
	bare := bareConjunctions(file)
	if write && len(bare) > 0 {
		formatted, err := format.Source(parenthesize(source, positions.File(file.Pos()), bare))
		if err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
		return problems, os.WriteFile(path, formatted, 0o644)
	}
	for _, conjunction := range bare {
		problems = append(problems, fmt.Sprintf("%s: && inside || lacks parentheses; -w adds them", positions.Position(conjunction.Pos())))
	}
	return problems, nil
}

// conditions returns the expressions that decide a branch.
func conditions(file *ast.File) (found []ast.Expr) {
	for node := range ast.Preorder(file) {
		switch node := node.(type) {
		case *ast.IfStmt:
			found = append(found, node.Cond)
		case *ast.ForStmt:
			found = append(found, node.Cond)
		case *ast.CaseClause:
			found = append(found, node.List...)
		}
	}
	return found
}

// terms counts the operands of && and ||, also inside parentheses and negations.
func terms(e ast.Expr) int {
	switch e := ast.Unparen(e).(type) {
	case *ast.UnaryExpr:
		return terms(e.X)
	case *ast.BinaryExpr:
		if e.Op == token.LAND || e.Op == token.LOR {
			return terms(e.X) + terms(e.Y)
		}
	}
	return 1
}

// bareConjunctions returns the operands of || that are an && without parentheses.
func bareConjunctions(file *ast.File) (found []ast.Expr) {
	for node := range ast.Preorder(file) {
		or, ok := node.(*ast.BinaryExpr)
		if !ok || or.Op != token.LOR {
			continue
		}
		for _, operand := range []ast.Expr{or.X, or.Y} {
			if and, ok := operand.(*ast.BinaryExpr); ok && and.Op == token.LAND {
				found = append(found, and)
			}
		}
	}
	return found
}

func parenthesize(source []byte, file *token.File, expressions []ast.Expr) []byte {
	type insertion struct {
		offset int
		text   byte
	}
	var insertions []insertion
	for _, e := range expressions {
		insertions = append(insertions,
			insertion{offset: file.Offset(e.Pos()), text: '('}, insertion{offset: file.Offset(e.End()), text: ')'})
	}
	slices.SortFunc(insertions, func(a, b insertion) int { return b.offset - a.offset }) // from the end, so that offsets stay valid
	source = bytes.Clone(source)
	for _, i := range insertions {
		source = slices.Insert(source, i.offset, i.text)
	}
	return source
}
