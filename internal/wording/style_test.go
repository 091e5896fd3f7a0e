package wording_test

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/wording"
)

func TestText(t *testing.T) {
	for text, want := range map[string]string{
		"start the server with --backup-dir or --backup-url":      "set Dir or Storage in Config.Backups",
		`if it is lost, run "member remove b"`:                    "if it is lost, use the method RemoveMember (b)",
		`see "certificate rotate-ca status"`:                      "see the method CAStatus",
		`run "certificate rotate-ca issue"`:                       "use the method RotateCA (issue)",
		`"data export ID" saves it`:                               "Agents.ExportData saves it",
		`run "data adopt d1 --to db-0 -n shop" to use that`:       "use Agents.AdoptData (d1, To db-0, namespace shop) to use that",
		`run "explain", and "logs"`:                               "use the method ExplainObject, and the subresource log",
		`from "token create agent --name a" or LimitedAgentToken`: "from the method LimitedAgentToken (a)",
		`run "delete job b -n c"`:                                 "use client.Typed.Delete (job b, namespace c)",

		// What users have written stays.
		`container "logs" has failed: unknown flag --data-dir`: `container "logs" has failed: unknown flag --data-dir`,
		`agents "data" and "delete-me" are lost`:               `agents "data" and "delete-me" are lost`,
	} {
		importer := wording.Of(t.Context())
		assert.Equal(t, want, importer.Text(text))
		assert.Equal(t, want, importer.Text(want))
		assert.Equal(t, text, wording.Of(wording.WithFlags(t.Context())).Text(text))
	}
}

func TestErrorKeepsItsCause(t *testing.T) {
	var importer wording.Style
	cause := errors.New("no backup")
	err := importer.Error(fmt.Errorf(`%w: run "backup save"`, cause))
	require.EqualError(t, err, "no backup: use the method SaveBackup")
	require.ErrorIs(t, err, cause)
	require.Same(t, cause, importer.Error(cause))
	require.NoError(t, importer.Error(nil))
}

var (
	flagOrCommand = regexp.MustCompile(`(^|[ ("])--[a-z]|\bflags\b|["'](explain|logs|uncordon|cordon|drain)["' ]|` +
		`["'](backup|certificate|data|delete|enrollment|kubeconfig|member|rollout|token) [a-zX%]`)

	// otherProgram matches the advice about programs that are not built with Keelson.
	otherProgram = regexp.MustCompile(`\btar\b|kubectl`)
)

func TestNoAdviceNamesAFlagToAnImporter(t *testing.T) {
	var importer wording.Style
	reworded := 0
	for place, text := range sentences(t) {
		got := importer.Text(text)
		if got != text {
			reworded++
		}
		if flagOrCommand.MatchString(got) && !otherProgram.MatchString(got) {
			t.Errorf("%s: add its flag or command to terms.go, and pass it through a Style: %s", place, got)
		}
	}
	require.Greater(t, reworded, 50, "the search must find the remedies")
}

func TestTermsNameWhatExists(t *testing.T) {
	terms, err := os.ReadFile("terms.go")
	require.NoError(t, err)
	exported, err := os.ReadFile("../../.ci/exported-names")
	require.NoError(t, err)
	for _, match := range regexp.MustCompile(`(?:the method |\w\.)([A-Z]\w+)`).FindAllSubmatch(terms, -1) {
		name := string(match[1])
		known := name == "NewReplacer" || regexp.MustCompile(`[ .]`+name+` `).Match(exported)
		assert.True(t, known, "%s is not in the API", name)
	}
}

// sentences returns the strings of the packages that give advice, by their positions.
func sentences(t *testing.T) map[string]string {
	names, err := filepath.Glob("../../*.go")
	require.NoError(t, err)
	for _, dir := range strings.Fields("agent app controlplane gateway internal/node/nodebootstrap internal/plane internal/unit") {
		require.NoError(t, filepath.WalkDir(filepath.Join("../..", dir), func(name string, _ fs.DirEntry, err error) error {
			names = append(names, name)
			return err
		}))
	}

	found, files := map[string]string{}, token.NewFileSet()
	for _, name := range names {
		if filepath.Ext(name) != ".go" || strings.HasSuffix(name, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(files, name, nil, parser.SkipObjectResolution)
		require.NoError(t, err)
		ast.Inspect(file, func(node ast.Node) bool {
			// A shorter string is a piece of a command line. TestText has the lines that are put together.
			text := concatenation(node)
			isSentence := len(strings.Fields(text))-strings.Count(text, " %") >= 3
			if isSentence {
				found[files.Position(node.Pos()).String()] = text
			}
			return !isSentence
		})
	}
	return found
}

// concatenation returns the value of a sum of strings, with X for each operand that is no literal.
func concatenation(node ast.Node) string {
	if sum, ok := node.(*ast.BinaryExpr); ok && sum.Op == token.ADD {
		return concatenation(sum.X) + concatenation(sum.Y)
	}
	if literal, ok := node.(*ast.BasicLit); ok && literal.Kind == token.STRING {
		text, _ := strconv.Unquote(literal.Value) // it has been parsed
		return text
	}
	return "X"
}
