package command

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/keelson-dev/keelson/internal/kubernetes/jsonpath"
)

// template is a JSONPath template of kubectl: text with {PATH}, {"text"} and {range PATH}...{end}.
type template []templatePart

type templatePart struct {
	text    string        // or the source of the path
	path    jsonpath.Path // nil for text
	isRange bool
	body    template
}

// parseTemplate parses text to its end or, inside a range, up to the matching {end}.
func parseTemplate(text string, inRange bool) (t template, rest string, err error) {
	for {
		literal, after, hasAction := strings.Cut(text, "{")
		t = append(t, templatePart{text: literal})
		if !hasAction && inRange {
			return nil, "", errors.New("{range} has no {end}")
		}
		if !hasAction {
			return t, "", nil
		}
		action, after, closed := cutUnnested(after, '}')
		if !closed {
			return nil, "", fmt.Errorf("{%s has no closing brace", action)
		}
		if action = strings.TrimSpace(action); action == "end" && inRange {
			return t, after, nil
		}
		part := templatePart{text: action}
		action, part.isRange = strings.CutPrefix(action, "range")
		part.path, err = parsePath(strings.TrimSpace(action))
		if err == nil && part.isRange {
			part.body, after, err = parseTemplate(after, true)
		}
		if err != nil {
			return nil, "", err
		}
		t, text = append(t, part), after
	}
}

// parsePath rejects a path that begins with a word, which would silently find nothing.
func parsePath(text string) (jsonpath.Path, error) {
	if text != "" && !strings.ContainsAny(text[:1], `.$@["'`) {
		return nil, fmt.Errorf("{%s}: want a path that begins with a dot, such as {.metadata.name}", text)
	}
	path, err := jsonpath.Parse(text)
	if path == nil {
		path = jsonpath.Path{} // the value itself
	}
	return path, err
}

// cutUnnested is strings.Cut for the first separator outside of quotes and brackets.
func cutUnnested(text string, separator byte) (before, after string, found bool) {
	var quote byte
	depth := 0
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case c == '\\':
			i++
		case quote != 0:
			if c == quote {
				quote = 0
			}
		case c == '"' || c == '\'':
			quote = c
		case c == '[':
			depth++
		case c == ']':
			depth--
		case c == separator && depth == 0:
			return text[:i], text[i+1:], true
		}
	}
	return text, "", false
}

func (t template) execute(out *bytes.Buffer, value any) error {
	for _, part := range t {
		if part.path == nil {
			out.WriteString(part.text)
			continue
		}
		values, fits := part.path.Lookup(value)
		if !fits {
			return fmt.Errorf("jsonpath {%s}: an index is out of range, or a value has another type than the path expects", part.text)
		}
		for i, found := range values {
			if part.isRange {
				if err := part.body.execute(out, found); err != nil {
					return err
				}
				continue
			}
			if i > 0 {
				out.WriteByte(' ')
			}
			out.WriteString(formatValue(found))
		}
	}
	return nil
}

// formatValue returns a string as it is, and any other value as JSON.
func formatValue(value any) string {
	if text, ok := value.(string); ok {
		return text
	}
	data, _ := json.Marshal(value) // it was decoded from JSON
	return string(data)
}
