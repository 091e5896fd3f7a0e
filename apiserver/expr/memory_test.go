package expr_test

import (
	"strings"
	"testing"

	"github.com/google/cel-go/cel"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/expr"
)

func evalWith(t *testing.T, e *expr.Env, text, a string) (any, error) {
	p, err := e.Compile(text, expr.Options{Variables: map[string]*expr.Type{"a": expr.Simple(cel.StringType, 1<<20, 1)}})
	require.NoError(t, err)
	value, _, err := p.Eval(t.Context(), map[string]any{"a": a})
	return value, err
}

func TestCallsAreCheckedBeforeTheyRun(t *testing.T) {
	e, letters := env(t), strings.Repeat("a", 5000)
	doubled := "[[a]]" + strings.Repeat(".map(x, x + x)", 21)
	for text, a := range map[string]string{
		`a.replace('a', a) == ''`:                         letters,
		`dyn(a).replace('', a, -1) == '' || true`:         letters,
		`a.split('').join(a) == ''`:                       letters,
		`'%s'.format([lists.range(5000).map(x, a)]) == a`: letters,
		`a.format([1.0]) == ''`:                           "%.9999999e",
		`'a'.matches(a)`:                                  strings.Repeat("a{1000}", 200),
		`'a'.find(a) == ''`:                               strings.Repeat(`\pL`, 2000),
		`a.findAll('a') == []`:                            strings.Repeat("a", 300_000),
		`isSemver(a)`:                                     "1.0.0-" + strings.Repeat("a.", 100_000),
		`lists.range(2000).distinct() == []`:              "",
		doubled + `.flatten() == []`:                      letters,
		doubled + `[0].reverse() == []`:                   letters,
	} {
		_, err := evalWith(t, e, text, a)
		require.ErrorIs(t, err, expr.ErrCost, text)
		require.ErrorContains(t, err, "are too large", text)
	}
}

func TestSearchesAreCheckedBeforeTheyRun(t *testing.T) {
	e, letters := env(t), strings.Repeat("a", 20_000)
	for _, text := range []string{
		`a.matches('[a-z]{1,500}!')`,
		`matches(a, '[a-z]{1,500}!')`,
		`a.matches('[a-z]{1,500}' + '!' + a.substring(0, 1))`,
		`a.matches('` + strings.Repeat("[ab]", 1000) + `!')`,
		`a.find('[a-z]{1,500}!') == ''`,
		`('-' + a).findAll('[a-z]{1,500}!|-') == []`,
		`[1, 2, 3, 4, 5, 6, 7, 8, 9, 10].exists(i, a.matches('[a-z]{1,50}!'))`,
	} {
		_, err := evalWith(t, e, text, letters)
		require.ErrorIs(t, err, expr.ErrCost, text)
		require.ErrorContains(t, err, "are too large", text)
	}
	value, err := evalWith(t, e, `a.matches('^([a-z]{500})*$') && a.matches('[a-z]{1,500}')`, letters)
	require.NoError(t, err)
	require.Equal(t, true, value)
}

func TestLargeResultsAddUp(t *testing.T) {
	e, letters := env(t), strings.Repeat("a", 1000)
	for _, call := range []string{`a.replace('a', a)`, `'%s'.format([many])`, `[items].flatten()`} {
		text := `[a.replace('a', a)].all(many, [lists.range(60000)].all(items, lists.range(N).map(x, ` + call + `) != []))`
		value, err := evalWith(t, e, strings.Replace(text, "N", "8", 1), letters)
		require.NoError(t, err, call)
		require.Equal(t, true, value)
		_, err = evalWith(t, e, strings.Replace(text, "N", "40", 1), letters)
		require.ErrorIs(t, err, expr.ErrCost, call)
	}
}

func TestCheckedCallsWithOtherTypes(t *testing.T) {
	e := env(t)
	for _, text := range []string{`dyn(1).matches(a)`, `dyn(1).replace(a, a) == a`, `dyn(1).join() == a`, `dyn(a).sort() == []`} {
		_, err := evalWith(t, e, text, "a")
		require.ErrorContains(t, err, "no such overload", text)
	}
}
