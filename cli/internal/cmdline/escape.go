package cmdline

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"unicode"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"sigs.k8s.io/yaml"
)

// Printable escapes the characters with which another user's text could forge a line or control the terminal.
func Printable(text string) string { return escapeExcept(text, "") }

// PrintableLines is Printable for text that has a layout of its own.
func PrintableLines(text string) string { return escapeExcept(text, "\n\t") }

// PrintableLine formats a message, which has several lines only if its format does.
func PrintableLine(format string, args ...any) string {
	if strings.Contains(format, "\n") {
		return PrintableLines(fmt.Sprintf(format, args...))
	}
	return Printable(fmt.Sprintf(format, args...))
}

// isText includes the zero-width non-joiner and joiner, which are part of Persian and Indic words, and of emoji.
func isText(c rune) bool { return strconv.IsGraphic(c) || unicode.Is(unicode.Join_Control, c) }

func escapeExcept(text, kept string) string {
	var escaped strings.Builder
	for _, c := range text {
		if isText(c) || strings.ContainsRune(kept, c) {
			escaped.WriteRune(c)
		} else {
			escaped.WriteString(strings.Trim(strconv.QuoteRune(c), "'"))
		}
	}
	return escaped.String()
}

// escapedError is an error whose text is safe to print, even for an application that executes the commands itself.
type escapedError struct{ error }

// EscapeError returns err itself if it is nil or safe.
func EscapeError(err error) error {
	if err == nil || (escapedError{err}).Error() == err.Error() {
		return err
	}
	return escapedError{err}
}

func (e escapedError) Unwrap() error { return e.error }

// Error indents the continuation lines of a server's message, which may be a diff, so that they cannot be mistaken for the command's own.
func (e escapedError) Error() string {
	text := e.error.Error()
	if status, ok := errors.AsType[*apierrors.StatusError](e.error); ok {
		text = strings.Replace(text, status.Error(), strings.ReplaceAll(status.Error(), "\n", "\n  "), 1)
	}
	return PrintableLines(text)
}

// EscapedJSON escapes the characters that package json does not, such as C1 controls and bidirectional overrides. The values stay the same.
// Each write must be a whole document, as those of a json.Encoder are.
type EscapedJSON struct{ Out io.Writer }

func (w EscapedJSON) Write(document []byte) (int, error) {
	var escaped bytes.Buffer
	for _, c := range string(document) {
		if c >= unicode.MaxASCII && c <= 0xffff && !isText(c) {
			fmt.Fprintf(&escaped, `\u%04x`, c)
		} else {
			escaped.WriteRune(c)
		}
	}
	if _, err := escaped.WriteTo(w.Out); err != nil {
		return 0, err
	}
	return len(document), nil
}

// MarshalYAML is yaml.Marshal, which fails or changes the value if a string has DEL or a C1 control.
func MarshalYAML(value any) ([]byte, error) {
	var document bytes.Buffer
	if err := json.NewEncoder(EscapedJSON{Out: &document}).Encode(value); err != nil {
		return nil, err
	}
	return yaml.JSONToYAML(document.Bytes())
}
