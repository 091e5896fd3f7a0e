package unitstate

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestEveryReasonHasARow(t *testing.T) {
	file, err := parser.ParseFile(token.NewFileSet(), "stops.go", nil, 0)
	require.NoError(t, err)
	var declared []string
	for name, value := range constants(file) {
		if strings.HasPrefix(name, "Reason") {
			reason, err := strconv.Unquote(value.(*ast.BasicLit).Value)
			require.NoError(t, err)
			require.Contains(t, stops, reason, "add %s to stops", name)
			declared = append(declared, reason)
		}
	}
	require.ElementsMatch(t, declared, slices.Collect(StopReasons()))
}

func TestEveryCauseHasARow(t *testing.T) {
	file, err := parser.ParseFile(token.NewFileSet(), "cause.go", nil, 0)
	require.NoError(t, err)
	require.Contains(t, constants(file), "CauseEvicted")
	for name, value := range constants(file) {
		if !slices.Contains([]string{"CauseResumed", "CauseWaking", "CauseWaitTimedOut"}, name) { // these stop no run
			require.True(t, strings.HasPrefix(nameOf(value), "Reason"), "give %s the value of a reason in stops.go", name)
		}
	}
}

func constants(file *ast.File) map[string]ast.Expr {
	all := map[string]ast.Expr{}
	for node := range ast.Preorder(file) {
		if decl, ok := node.(*ast.GenDecl); ok && decl.Tok == token.CONST {
			for _, spec := range decl.Specs {
				values := spec.(*ast.ValueSpec)
				for i, value := range values.Values {
					all[values.Names[i].Name] = value
				}
			}
		}
	}
	return all
}

// A reason that is declared elsewhere would have no row.
func TestEveryStopUsesAReasonOfTheTable(t *testing.T) {
	positions, own, found := token.NewFileSet(), map[string]ast.Expr{}, 0
	table, err := parser.ParseFile(positions, "stops.go", nil, 0)
	require.NoError(t, err)
	var files []*ast.File
	for _, root := range []string{"../../../agent", "../../../container", ".."} {
		require.NoError(t, filepath.WalkDir(root, func(path string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
				return err
			}
			file, err := parser.ParseFile(positions, path, nil, 0)
			files = append(files, file)
			return err
		}))
	}
	for _, file := range files {
		maps.Copy(own, constants(file))
	}
	for _, file := range files {
		for node := range ast.Preorder(file) {
			switch reason := reasonIn(node).(type) {
			case *ast.BasicLit:
				require.Equal(t, `""`, reason.Value, "%s: declare the reason in stops.go", positions.Position(reason.Pos()))
			case *ast.Ident:
				require.NotContains(t, own, reason.Name, "%s: declare the reason in stops.go", positions.Position(reason.Pos()))
			case *ast.SelectorExpr:
				if _, constant := own[reason.Sel.Name]; constant || nameOf(reason.X) == "agentapi" {
					require.Contains(t, constants(table), reason.Sel.Name, "%s: declare it in stops.go", positions.Position(reason.Pos()))
					found++
				}
			}
		}
	}
	require.Greater(t, found, len(stops)/2, "reasonIn has outdated names")
}

// reasonIn returns the reason that a call or a literal gives to a stop, or nil.
func reasonIn(node ast.Node) ast.Expr {
	switch node := node.(type) {
	case *ast.CallExpr:
		at, takesReason := map[string]int{"interrupt": 0, "evict": 1, "requestStop": 2, "Evict": 3}[nameOf(node.Fun)]
		if takesReason && at < len(node.Args) {
			return node.Args[at]
		}
	case *ast.CompositeLit:
		if !slices.Contains([]string{"Evict", "Failure", "Stop", "outcome", "interruption"}, nameOf(node.Type)) {
			return nil
		}
		for _, element := range node.Elts {
			if field, ok := element.(*ast.KeyValueExpr); ok && strings.EqualFold(nameOf(field.Key), "reason") {
				return field.Value
			}
		}
	}
	return nil
}

func nameOf(expression ast.Expr) string {
	switch e := expression.(type) {
	case *ast.Ident:
		return e.Name
	case *ast.SelectorExpr:
		return e.Sel.Name
	}
	return ""
}

func TestStopsAreConsistent(t *testing.T) {
	for reason, stop := range stops {
		require.False(t, stop.Failure && (stop.Planned || stop.Normal), "%s: a failure is neither planned nor normal", reason)
		require.False(t, stop.Eviction && (stop.Failure || stop.Restart), "%s: any client could claim that", reason)
		if metric := StopFor(reason).Metric; metric != otherMetric {
			require.Equal(t, metric, StopFor(metric).Metric, "%s is counted under a label that does not exist", reason)
		}
	}
	require.Equal(t, Stop{Event: "Stopped", Metric: "Other"}, StopFor("any text of a client"))
}
