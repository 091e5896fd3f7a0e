package yamlfile

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"
	yamlconv "sigs.k8s.io/yaml"
)

// Document is one YAML document or JSON value of a file.
type Document struct {
	Text   []byte
	Number int // from 1
	Line   int // where Text begins, from 1
}

// JSON converts the document as kubectl does, except that a duplicate key in YAML is an error.
func (d *Document) JSON() ([]byte, error) {
	if json.Valid(d.Text) {
		return d.Text, nil
	}
	if err := d.checkComments(); err != nil {
		return nil, err
	}
	data, err := yamlconv.YAMLToJSONStrict(d.Text)
	if err != nil && bytes.Contains(d.Text, []byte("<<")) && onlyOverridesMergedKeys(d.Text) {
		data, err = yamlconv.YAMLToJSON(d.Text) // the strict conversion takes a key that overrides a merged one for a duplicate
	}
	if err != nil {
		var root yaml.Node
		_ = yaml.Unmarshal(d.Text, &root) // only to locate the error
		return nil, d.inFile(cmp.Or(checkPlaceholders(&root), err))
	}
	return data, nil
}

var lineNumber = regexp.MustCompile(`\bline \d+`)

// inFile makes the parser's error about d.Text count lines from the start of the file.
func (d *Document) inFile(err error) error {
	return errors.New(lineNumber.ReplaceAllStringFunc(err.Error(), func(at string) string {
		n, _ := strconv.Atoi(strings.TrimPrefix(at, "line "))
		return fmt.Sprintf("line %d", d.Line+n-1)
	}))
}

// Documents splits a file: at lines that begin with --- or are ..., and between JSON objects that follow each other.
func Documents(data []byte) ([]Document, error) {
	text, err := Text(data)
	if err != nil {
		return nil, err
	}
	var out []Document
	begin, line := 0, 1 // of the document
	end := func(at, next, nextLine int) {
		if doc := text[begin:at]; !onlyDirectives(doc) {
			out = append(out, Document{doc, len(out) + 1, line})
		}
		begin, line = next, nextLine
	}
	for at, n := 0, 1; at < len(text); n++ {
		next := at + bytes.IndexByte(text[at:], '\n') + 1
		switch l := text[at : next-1]; {
		case marks(l, "---"): // what follows on the line belongs to the next document
			end(at, at+3, n)
		case marks(l, "..."):
			end(at, next, n+1)
		}
		at = next
	}
	end(len(text), 0, 0)
	return splitJSON(out), nil
}

func marks(line []byte, by string) bool {
	rest, ok := bytes.CutPrefix(line, []byte(by))
	return ok && (len(rest) == 0 || rest[0] == ' ' || rest[0] == '\t')
}

// onlyDirectives reports whether only directives (%YAML 1.2), comments and empty lines precede a document's ---.
func onlyDirectives(doc []byte) bool {
	for line := range bytes.Lines(doc) {
		if line = bytes.TrimSpace(line); len(line) > 0 && line[0] != '%' && line[0] != '#' {
			return false
		}
	}
	return true
}

// splitJSON splits JSON objects that follow each other without a separator into documents.
func splitJSON(docs []Document) []Document {
	var out []Document
	for _, d := range docs {
		parts := objectsIn(d)
		if parts == nil {
			parts = []Document{d}
		}
		for _, p := range parts {
			p.Number = len(out) + 1
			out = append(out, p)
		}
	}
	return out
}

// objectsIn returns the JSON objects of a document, or nil if it is YAML.
func objectsIn(d Document) (out []Document) {
	r := json.NewDecoder(bytes.NewReader(d.Text))
	for {
		before := r.InputOffset()
		var v json.RawMessage
		err := r.Decode(&v)
		if errors.Is(err, io.EOF) {
			return out
		}
		if err != nil {
			return nil
		}
		begin := before + int64(bytes.IndexByte(d.Text[before:], v[0]))
		out = append(out, Document{Text: v, Line: d.Line + bytes.Count(d.Text[:begin], []byte("\n"))})
	}
}
