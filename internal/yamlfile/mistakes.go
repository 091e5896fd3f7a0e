package yamlfile

import (
	"bytes"
	"fmt"
	"regexp"

	"go.yaml.in/yaml/v3"
)

var (
	startsAsJSON = regexp.MustCompile(`^\s*(//|/\*|[{\[]\s*("|//|/\*))`)
	quoted       = regexp.MustCompile(`"(\\.|[^"\\])*"|'[^']*'|(^|\s)#.*`)
	slashComment = regexp.MustCompile(`(^|[^:])//|(^|[\s,{\[])/\*`)
)

// checkComments rejects the comments of JavaScript in JSON. A YAML parser takes them for a part of a key or a value.
func (d *Document) checkComments() error {
	if !startsAsJSON.Match(d.Text) {
		return nil
	}
	n := d.Line
	for line := range bytes.Lines(d.Text) {
		if slashComment.Match(quoted.ReplaceAll(line, []byte(`""`))) {
			return fmt.Errorf("line %d has a comment with // or /*, which JSON does not allow: remove it", n)
		}
		n++
	}
	return nil
}

// checkPlaceholders rejects {{name}}, which YAML takes for a mapping whose key is a mapping.
func checkPlaceholders(n *yaml.Node) error {
	for i, child := range n.Content {
		if isKey := n.Kind == yaml.MappingNode && i%2 == 0; isKey && child.Kind == yaml.MappingNode {
			return fmt.Errorf("line %d has a template's {{...}}: fill it in, or put quotes around it", child.Line)
		}
		if err := checkPlaceholders(child); err != nil {
			return err
		}
	}
	return nil
}
