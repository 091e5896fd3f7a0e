package yamlfile

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

const (
	noBreakSpaces     = "\u00a0\u2007\u202f"
	typographicQuotes = "“”„‘’‚"

	causeTab      = "is indented by a tab, and YAML wants spaces"
	causeSpace    = "has a no-break space, as text from a web page may, and YAML wants ordinary ones"
	causeMarkdown = "is Markdown, not YAML: leave out the lines with ```"
	causeQuotes   = `has typographic quotes, as text from a word processor may, and YAML wants " or '`
)

var (
	lineNumber    = regexp.MustCompile(`\bline \d+`)
	quoteForToken = regexp.MustCompile(`(^|: |- |[\[{])\s*[` + typographicQuotes + `]`)
)

// causeError is an error whose cause has been named.
type causeError struct {
	line  int
	cause string
	err   error // may be nil
}

func (e *causeError) Error() string {
	if e.err == nil {
		return fmt.Sprintf("line %d %s", e.line, e.cause)
	}
	return fmt.Sprintf("line %d %s: %v", e.line, e.cause, e.err)
}

func (e *causeError) Unwrap() error { return e.err }

// SyntaxError converts a YAML parser's error about d.Text: it counts lines from the start of the file, and names the likely cause.
func (d *Document) SyntaxError(err error) error {
	message := lineNumber.ReplaceAllStringFunc(err.Error(), func(at string) string {
		n, _ := strconv.Atoi(strings.TrimPrefix(at, "line "))
		return fmt.Sprintf("line %d", d.Line+n-1)
	})
	aboutTab := strings.Contains(message, "cannot start any token") || strings.Contains(message, "tab character")
	return d.blame(errors.New(message), func(indent, content string) string {
		switch {
		case aboutTab && strings.Contains(indent, "\t"):
			return causeTab
		case strings.ContainsAny(content, noBreakSpaces):
			return causeSpace
		case strings.HasPrefix(content, "```"):
			return causeMarkdown
		case quoteForToken.MatchString(content):
			return causeQuotes
		}
		return missingQuotes(err, content)
	})
}

// Explain names the cause of an error about a document that is valid YAML, if the error quotes a no-break space or a typographic quote.
// It returns other errors unchanged.
func (d *Document) Explain(err error) error {
	if named := (*causeError)(nil); errors.As(err, &named) {
		return err
	}
	aboutSpace := mentions(err, noBreakSpaces)
	aboutQuotes := mentions(err, typographicQuotes)
	return d.blame(err, func(_, content string) string {
		switch {
		case aboutSpace && strings.ContainsAny(content, noBreakSpaces):
			return causeSpace
		case aboutQuotes && quoteForToken.MatchString(content):
			return causeQuotes
		}
		return ""
	})
}

// mentions reports whether an error has one of the characters, literally or escaped.
func mentions(err error, characters string) bool {
	message := err.Error()
	for _, c := range characters {
		if strings.ContainsRune(message, c) || strings.Contains(message, fmt.Sprintf(`\u%04x`, c)) {
			return true
		}
	}
	return false
}

// blame adds to err the first line, other than a comment, for which suspect returns a cause.
func (d *Document) blame(err error, suspect func(indent, content string) string) error {
	for i, line := range bytes.Split(d.Text, []byte("\n")) {
		content := bytes.TrimLeft(line, " \t")
		if len(content) == 0 || content[0] == '#' {
			continue
		}
		if cause := suspect(string(line[:len(line)-len(content)]), string(content)); cause != "" {
			return &causeError{d.Line + i, cause, err}
		}
	}
	return err
}

// These match a line with a value that begins with one of YAML's indicators, as in "*/5 * * * *" or "@daily".
var (
	starForText     = regexp.MustCompile(valueStart + `([*&])([^\w-]|$)`)
	reservedForText = regexp.MustCompile(valueStart + "([@%`])")
)

const valueStart = `^(?:- +)*(?:- +|[\w./-]+: +)(?:[\[{](?:.*[,:])? *)?`

// missingQuotes returns the cause of a parser's error if that is an unquoted value on this line.
func missingQuotes(err error, content string) string {
	var match []string
	switch {
	case strings.Contains(err.Error(), "expected alphabetic or numeric character"):
		match = starForText.FindStringSubmatch(content)
	case strings.Contains(err.Error(), "cannot start any token"):
		match = reservedForText.FindStringSubmatch(content)
	}
	if match == nil {
		return ""
	}
	return "has a value that begins with " + match[1] + ", and YAML wants quotes around it"
}
