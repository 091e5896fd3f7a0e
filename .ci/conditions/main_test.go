package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func program(statement string) string { return "package p\n\nfunc f() {\n\t" + statement + "\n}\n" }

func writeProgram(t *testing.T, statement string) string {
	path := filepath.Join(t.TempDir(), "p.go")
	require.NoError(t, os.WriteFile(path, []byte(program(statement)), 0o644))
	return path
}

func TestReportsHardConditions(t *testing.T) {
	for statement, want := range map[string]string{
		"if a && b && c {}":                  "",
		"if (a && b) || c {}":                "",
		"named := a && b && c && d":          "",
		"for {}":                             "",
		"if a+b+c+d > 0 {}":                  "",
		"x = a || b && c":                    "p.go:4:11: && inside || lacks parentheses",
		"if a && b && c && d {}":             "p.go:4:5: 4 terms",
		"for a && !(b || c || d) {}":         "4 terms",
		"switch { case a || b || c || d: }":  "4 terms",
		"if x {} else if a||b||c||d||e {}":   "5 terms",
		"g(func() { if a && b || c {} })":    "lacks parentheses",
		"if a && { // not a program at all.": "expected",
	} {
		err := run([]string{writeProgram(t, statement)}, false)
		if want == "" {
			require.NoError(t, err, statement)
		} else {
			require.ErrorContains(t, err, want, statement)
		}
	}
}

func TestAddsParentheses(t *testing.T) {
	for before, after := range map[string]string{
		"x = a && b || c && d":             "x = (a && b) || (c && d)",
		"x = a || b && c && (d || e && g)": "x = a || (b && c && (d || (e && g)))",
		"x = a || // why\n\t\tb && c":      "x = a || // why\n\t\t(b && c)",
	} {
		path := writeProgram(t, before)
		require.NoError(t, run([]string{path}, true))
		got, err := os.ReadFile(path)
		require.NoError(t, err)
		require.Equal(t, program(after), string(got))
	}
}
