package manual_test

import (
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

var (
	snippet = regexp.MustCompile("(?ms)^```go\n(.*?)^```$")
	fenced  = regexp.MustCompile("(?ms)^```.*?^```$")
	link    = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	heading = regexp.MustCompile(`(?m)^#+ (.*)$`)
	mention = regexp.MustCompile(`\bdocs/[\w/-]+\.md\b`)

	packageClause = regexp.MustCompile(`(?m)^package \w+$`)
	packagePath   = regexp.MustCompile("`(?:go doc \\./)?((?:apiserver|controller|kubelet|proxy|runtime|scheduler|store)/[a-z/]+)`")
)

// guides are the pages whose first section adds to examples/jobs. TestGuides compiles their Go files straight from the page.
var guides = []string{"ports", "gateway", "data", "groups"}

// splitGuide returns the first section of a page, and the other sections.
func splitGuide(text string) (steps, rest string) {
	_, sections, _ := strings.Cut(text, "\n## ")
	steps, rest, _ = strings.Cut(sections, "\n## ")
	return steps, rest
}

// quotingPages returns the text whose Go is quoted from the repository, by path. That is all but the steps of the guides.
func quotingPages(t *testing.T) map[string]string {
	pages := sources(t, ".md")
	for _, name := range guides {
		path := filepath.Join("docs", name+".md")
		_, pages[path] = splitGuide(pages[path])
	}
	return pages
}

// sources returns the contents of all files with a suffix below the current directory, by path. It skips directories that it
// cannot read, such as the data of a cluster that runs as root.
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

// unindented trims every line of text, and adds a line break before and after.
func unindented(text string) string {
	var lines strings.Builder
	for line := range strings.Lines(text) {
		lines.WriteString("\n" + strings.TrimSpace(line))
	}
	return lines.String() + "\n"
}

// anchor returns the name that GitHub gives to a heading.
func anchor(heading string) string {
	return strings.Map(func(r rune) rune {
		alphanumeric := (r >= 'a' && r <= 'z') || (r >= '0' && r <= '9')
		switch {
		case r == ' ':
			return '-'
		case r == '-' || r == '_' || alphanumeric:
			return r
		}
		return -1
	}, strings.ToLower(heading))
}

// TestSnippets requires each Go snippet of a page to appear, line for line, in a file that go test compiles.
func TestSnippets(t *testing.T) {
	t.Chdir("../../..") // the repository root
	var code strings.Builder
	for _, text := range sources(t, ".go") {
		code.WriteString(unindented(text))
	}
	found := 0
	for page, text := range quotingPages(t) {
		for _, s := range snippet.FindAllStringSubmatch(text, -1) {
			found++
			if !strings.Contains(code.String(), unindented(s[1])) {
				t.Errorf("%s shows Go that is nowhere in the code; put it into an example:\n%s", page, s[1])
			}
		}
	}
	require.Positive(t, found)
}

// TestLinks checks links within the repository, and the pages that code mentions.
func TestLinks(t *testing.T) {
	t.Chdir("../../..") // the repository root
	pages := sources(t, ".md")
	for page, text := range pages {
		for _, l := range link.FindAllStringSubmatch(fenced.ReplaceAllString(text, ""), -1) { // a generic call looks like a link
			file, place, _ := strings.Cut(l[1], "#")
			if strings.Contains(file, "://") {
				continue
			}
			target := page
			if file != "" {
				target = filepath.Join(filepath.Dir(page), file)
			}
			if _, err := os.Stat(target); err != nil {
				t.Errorf("%s links to %s, which does not exist", page, l[1])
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
			require.Contains(t, slices.Collect(maps.Keys(pages)), filepath.FromSlash(m), "%s names %s", file, m)
		}
	}
}

// notOnWindows precedes a program that has another form there. A reader saves only one of them.
const notOnWindows = "//go:build !windows\n\n"

// TestPrograms requires a snippet with a package clause to be a whole file, so that a reader can save it and build it.
func TestPrograms(t *testing.T) {
	t.Chdir("../../..") // the repository root
	files := slices.Collect(maps.Values(sources(t, ".go")))
	found := 0
	for page, text := range quotingPages(t) {
		for _, s := range snippet.FindAllStringSubmatch(text, -1) {
			if !packageClause.MatchString(s[1]) {
				continue
			}
			found++
			if !slices.Contains(files, s[1]) && !slices.Contains(files, notOnWindows+s[1]) {
				t.Errorf("%s shows a program that is not identical to any file:\n%s", page, s[1])
			}
		}
	}
	require.Positive(t, found)
}

// TestPackagePaths checks the packages that pages name, such as `apiserver/kind`.
func TestPackagePaths(t *testing.T) {
	t.Chdir("../../..") // the repository root
	for page, text := range sources(t, ".md") {
		if page == "CHANGELOG.md" { // an upgrade note names a removed package
			continue
		}
		for _, p := range packagePath.FindAllStringSubmatch(text, -1) {
			require.DirExists(t, p[1], "%s names a package that does not exist", page)
		}
	}
}
