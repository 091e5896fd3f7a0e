package manual_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

var (
	snippet = regexp.MustCompile("(?ms)^```go\n(.*?)^```$")
	link    = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	heading = regexp.MustCompile(`(?m)^#+ (.*)$`)
	mention = regexp.MustCompile(`\bdocs/[\w/-]+\.md\b`)
)

// sources are this repository's files with an ending, by path, those of nested modules among them. What can't be looked at is none of
// them: the data of a cluster that runs here, for instance.
func sources(t *testing.T, ending string) map[string]string {
	files := map[string]string{}
	require.NoError(t, filepath.WalkDir(".", func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || !strings.HasSuffix(path, ending) {
			return nil
		}
		text, err := os.ReadFile(path)
		files[path] = string(text)
		return err
	}))
	return files
}

// unindented is text without the blanks around its lines, and with a line break before and after.
func unindented(text string) string {
	var lines strings.Builder
	for line := range strings.Lines(text) {
		lines.WriteString("\n" + strings.TrimSpace(line))
	}
	return lines.String() + "\n"
}

// anchor is the name that GitHub gives to a heading.
func anchor(heading string) string {
	return strings.Map(func(r rune) rune {
		switch {
		case r == ' ':
			return '-'
		case r == '-' || r == '_' || r >= 'a' && r <= 'z' || r >= '0' && r <= '9':
			return r
		}
		return -1
	}, strings.ToLower(heading))
}

// TestSnippets holds the pages to what compiles: each of their Go snippets stands, line for line, in code that go test builds.
func TestSnippets(t *testing.T) {
	t.Chdir("../..") // the repository root
	var code strings.Builder
	for _, text := range sources(t, ".go") {
		code.WriteString(unindented(text))
	}
	found := 0
	for page, text := range sources(t, ".md") {
		for _, s := range snippet.FindAllStringSubmatch(text, -1) {
			found++
			if !strings.Contains(code.String(), unindented(s[1])) {
				t.Errorf("%s shows Go that is nowhere in the code; put it into an example:\n%s", page, s[1])
			}
		}
	}
	require.Positive(t, found)
}

// TestLinks follows what pages link to within the repository, and the pages that code names.
func TestLinks(t *testing.T) {
	t.Chdir("../..") // the repository root
	pages := sources(t, ".md")
	for page, text := range pages {
		for _, l := range link.FindAllStringSubmatch(text, -1) {
			file, place, _ := strings.Cut(l[1], "#")
			if strings.Contains(file, "://") {
				continue
			}
			target := page
			if file != "" {
				target = filepath.Join(filepath.Dir(page), file)
			}
			if _, err := os.Stat(target); err != nil {
				t.Errorf("%s links to %s, which is not there", page, l[1])
				continue
			}
			var anchors []string
			for _, h := range heading.FindAllStringSubmatch(pages[target], -1) {
				anchors = append(anchors, anchor(h[1]))
			}
			if place != "" {
				require.Contains(t, anchors, place, "%s links to %s", page, l[1])
			}
		}
	}
	for file, text := range sources(t, ".go") {
		for _, m := range mention.FindAllString(text, -1) {
			require.Contains(t, pages, filepath.FromSlash(m), "%s names %s", file, m)
		}
	}
}
