package wording

import (
	"context"
	"regexp"
	"strings"
)

// Style is how a program is given advice. The zero value is for one that imports the library, and has no flags.
type Style struct{ hasFlags bool }

type styleKey struct{}

// WithFlags returns a context of a program that has the flags and the commands of package cli.
func WithFlags(ctx context.Context) context.Context {
	return context.WithValue(ctx, styleKey{}, Style{hasFlags: true})
}

// Of returns the style of a context.
func Of(ctx context.Context) Style {
	style, _ := ctx.Value(styleKey{}).(Style)
	return style
}

// quotedWords matches what may be a command, and the word before it if that can introduce one.
var quotedWords = regexp.MustCompile(`(?:\b(run|read|see|and|or|with) )?"([a-z][^"]*)"`)

// Text returns advice in the style. A second call changes nothing.
func (s Style) Text(text string) string {
	if s.hasFlags {
		return text
	}
	return quotedWords.ReplaceAllStringFunc(phrases.Replace(text), func(match string) string {
		parts := quotedWords.FindStringSubmatch(match)
		verb, line := parts[1], parts[2]
		term, ok := termFor(line, verb != "")
		switch {
		case !ok:
			return match
		case verb == "":
			return term
		case verb == "run":
			return "use " + term
		}
		return verb + " " + term
	})
}

// termFor returns what does in Go what a command line does. introduced means that a verb precedes the line.
func termFor(line string, introduced bool) (term string, ok bool) {
	words := strings.Fields(line)
	for n := min(len(words), longestCommand); n > 0; n-- {
		term, ok := commands[strings.Join(words[:n], " ")]
		mayBeName := n == 1 && !introduced
		if !ok || mayBeName {
			continue
		}
		if rest := strings.TrimSpace(arguments.Replace(" " + strings.Join(words[n:], " ") + " ")); rest != "" {
			term += " (" + strings.TrimPrefix(rest, ", ") + ")"
		}
		return term, true
	}
	return "", false
}

// Error returns an error whose text is in the style, and that wraps err. Error(nil) is nil.
func (s Style) Error(err error) error {
	if err == nil {
		return nil
	}
	if text := s.Text(err.Error()); text != err.Error() {
		return &rewordedError{text: text, err: err}
	}
	return err
}

type rewordedError struct {
	text string
	err  error
}

func (e *rewordedError) Error() string { return e.text }
func (e *rewordedError) Unwrap() error { return e.err }
