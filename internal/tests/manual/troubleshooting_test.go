package manual_test

import (
	"go/scanner"
	"go/token"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const troubleshootingPage = "docs/troubleshooting.md"

var (
	firstCell = regexp.MustCompile(`(?m)^\| ([^|]+) \|`)
	codeSpan  = regexp.MustCompile("`([^`]+)`")
	sentinel  = regexp.MustCompile(`^(\w+)\.(Err\w+)$`)
)

// foreignText is what the symptoms quote from other projects.
var foreignText = []string{
	"ThreadSanitizer: CHECK failed",
	"address already in use",
	"go test -race",
	"kubectl logs",
	"timeout waiting for process",
	"x509: certificate is valid for ..., not ...",
	"x509: certificate signed by unknown authority",
}

// quotedSymptoms returns the code spans in the first column of the troubleshooting tables. It omits the table of build errors, which
// .ci/troubleshooting reproduces.
func quotedSymptoms(t *testing.T) (quotes []string) {
	page, err := os.ReadFile(troubleshootingPage)
	require.NoError(t, err)
	for section := range strings.SplitSeq(string(page), "\n## ") {
		if strings.HasPrefix(section, "Building\n") {
			continue
		}
		for _, cell := range firstCell.FindAllStringSubmatch(section, -1) {
			for _, span := range codeSpan.FindAllStringSubmatch(cell[1], -1) {
				quotes = append(quotes, span[1])
			}
		}
	}
	return quotes
}

// stringLiterals returns the values of the string literals outside the tests, one on each line. It joins those that are added with +.
func stringLiterals(t *testing.T) string {
	var literals strings.Builder
	for path, text := range sources(t, ".go") {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		var s scanner.Scanner
		s.Init(token.NewFileSet().AddFile(path, -1, len(text)), []byte(text), nil, 0)
		for previous := token.ILLEGAL; previous != token.EOF; {
			_, current, literal := s.Scan()
			if current == token.STRING {
				value, err := strconv.Unquote(literal)
				require.NoError(t, err, path)
				literals.WriteString(value)
			} else if current != token.ADD && (previous == token.STRING || previous == token.ADD) {
				literals.WriteString("\n")
			}
			previous = current
		}
	}
	return literals.String()
}

// TestTroubleshootingQuotesTheCode requires each message and sentinel error among the symptoms to exist, so that a search for what
// Keelson prints finds its row. A message is a quote of several words, in which "..." stands for a value.
func TestTroubleshootingQuotesTheCode(t *testing.T) {
	t.Chdir("../../..") // the repository root
	literals := stringLiterals(t)
	for _, quote := range quotedSymptoms(t) {
		if name := sentinel.FindStringSubmatch(quote); name != nil {
			symbols, _ := documentation(t, name[1])
			require.True(t, symbols[name[2]], "%s names %s, which does not exist", troubleshootingPage, quote)
		}
		if !strings.Contains(quote, " ") || slices.Contains(foreignText, quote) {
			continue
		}
		pattern := strings.ReplaceAll(regexp.QuoteMeta(quote), `\.\.\.`, ".*")
		if !regexp.MustCompile(pattern).MatchString(literals) {
			t.Errorf("%s quotes %q, which Keelson does not print: correct it, or add it to foreignText", troubleshootingPage, quote)
		}
	}
}

// TestTroubleshootingHasCommonErrors requires a row for the errors that stop a member, an agent or a test suite, or keep it from starting.
func TestTroubleshootingHasCommonErrors(t *testing.T) {
	t.Chdir("../../..") // the repository root
	quotes := quotedSymptoms(t)
	for _, want := range []string{
		"store.ErrLocked", "store.ErrCorrupt", "store.ErrConfig", "store.ErrDiverged", "store.ErrKey",
		"agent.ErrRemoved", "agent.ErrRevoked", "agent.ErrCloned",
		"disk is full", "storage quota exceeded", "has old data", "enrollment is held",
		"a real connection is open", "timeout waiting for process",
	} {
		if !slices.Contains(quotes, want) {
			t.Errorf("%s has no row for `%s`", troubleshootingPage, want)
		}
	}
}
