package jsonvalue

import (
	"encoding/json"
	"slices"
	"strconv"
)

// DecodeObject decodes a JSON object as sigs.k8s.io/json does, with whole numbers as int64. It returns nil for anything that
// needs an error or a warning, such as invalid syntax or a duplicate key; the caller then asks that package.
func DecodeObject(data []byte) map[string]any {
	d := decoder{data: data}
	if d.next() != '{' {
		return nil
	}
	out, ok := d.object(0)
	if d.next(); !ok || d.at < len(data) {
		return nil
	}
	return out
}

type decoder struct {
	data  []byte
	at    int
	items []any // of the lists that are open, outermost first
}

// next skips white space and returns the following byte, or 0 at the end.
func (d *decoder) next() byte {
	for ; d.at < len(d.data); d.at++ {
		if c := d.data[d.at]; !isSpace(c) {
			return c
		}
	}
	return 0
}

func isSpace(c byte) bool { return c == ' ' || c == '\n' || c == '\t' || c == '\r' }

// take consumes the next byte if it is c.
func (d *decoder) take(c byte) bool {
	if d.next() != c {
		return false
	}
	d.at++
	return true
}

func (d *decoder) value(depth int) (any, bool) {
	switch c := d.next(); {
	case depth > maxDepth:
		return nil, false
	case c == '{':
		return d.object(depth)
	case c == '[':
		return d.list(depth)
	case c == '"':
		return d.string()
	}
	start := d.at
	for d.at < len(d.data) && !endsLiteral(d.data[d.at]) {
		d.at++
	}
	return literal(d.data[start:d.at])
}

func endsLiteral(c byte) bool { return c <= ' ' || c == ',' || c == '}' || c == ']' }

func literal(text []byte) (any, bool) {
	switch string(text) {
	case "true":
		return true, true
	case "false":
		return false, true
	case "null":
		return nil, true
	}
	if !json.Valid(text) {
		return nil, false
	}
	if n, err := strconv.ParseInt(string(text), 10, 64); err == nil {
		return n, true
	}
	f, err := strconv.ParseFloat(string(text), 64)
	return f, err == nil
}

func (d *decoder) object(depth int) (map[string]any, bool) {
	d.at++
	out := map[string]any{}
	if d.take('}') {
		return out, true
	}
	for count := 1; d.next() == '"'; count++ {
		name, ok := d.string()
		if !ok || !d.take(':') {
			break
		}
		if out[name], ok = d.value(depth + 1); !ok || len(out) != count {
			break
		}
		if !d.take(',') {
			return out, d.take('}')
		}
	}
	return nil, false
}

func (d *decoder) list(depth int) ([]any, bool) {
	d.at++
	if d.take(']') {
		return []any{}, true
	}
	first := len(d.items)
	for more := true; more; more = d.take(',') {
		v, ok := d.value(depth + 1)
		if !ok {
			return nil, false
		}
		d.items = append(d.items, v)
	}
	out := slices.Clone(d.items[first:])
	d.items = d.items[:first]
	return out, d.take(']')
}

func (d *decoder) string() (string, bool) {
	start, plain := d.at, true
	for i := start + 1; i < len(d.data); i++ {
		switch c := d.data[i]; {
		case c == '"':
			if d.at = i + 1; plain {
				return string(d.data[start+1 : i]), true
			}
			var out string
			err := json.Unmarshal(d.data[start:d.at], &out)
			return out, err == nil
		case c == '\\':
			plain = false
			i++
		case c < ' ' || c > '~':
			plain = false
		}
	}
	return "", false
}
