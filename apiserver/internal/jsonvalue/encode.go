package jsonvalue

import (
	"bytes"
	"encoding/json"
	"slices"
	"strconv"
	"sync"
)

// maxDepth is the nesting beyond which values are left to the standard packages, which detect cycles and limit depth.
const maxDepth = 200

// maxPooled is the size of the largest buffer that is reused.
const maxPooled = 64 << 10

var encoders = sync.Pool{New: func() any { return &encoder{} }}

type encoder struct {
	out  []byte
	keys []string // of the objects that are open, outermost first
}

// Marshal is json.Marshal.
func Marshal(v any) ([]byte, error) {
	e := encoders.Get().(*encoder)
	e.out = e.out[:0]
	if err := e.value(v, 0); err != nil {
		return nil, err
	}
	if cap(e.out) <= maxPooled {
		defer encoders.Put(e)
	}
	return bytes.Clone(e.out), nil
}

func (e *encoder) value(v any, depth int) error {
	switch t := v.(type) {
	case string:
		return e.string(t)
	case int64:
		e.out = strconv.AppendInt(e.out, t, 10)
		return nil
	case bool:
		e.out = strconv.AppendBool(e.out, t)
		return nil
	case map[string]any:
		if t != nil && depth < maxDepth {
			return e.object(t, depth)
		}
	case []any:
		if t != nil && depth < maxDepth {
			return e.list(t, depth)
		}
	}
	return e.other(v)
}

func (e *encoder) other(v any) error {
	data, err := json.Marshal(v)
	e.out = append(e.out, data...)
	return err
}

func (e *encoder) object(object map[string]any, depth int) error {
	first := len(e.keys)
	for name := range object {
		e.keys = append(e.keys, name)
	}
	slices.Sort(e.keys[first:])
	e.out = append(e.out, '{')
	for i := range len(object) {
		if i > 0 {
			e.out = append(e.out, ',')
		}
		name := e.keys[first+i]
		if err := e.string(name); err != nil {
			return err
		}
		e.out = append(e.out, ':')
		if err := e.value(object[name], depth+1); err != nil {
			return err
		}
	}
	clear(e.keys[first:])
	e.keys, e.out = e.keys[:first], append(e.out, '}')
	return nil
}

func (e *encoder) list(list []any, depth int) error {
	e.out = append(e.out, '[')
	for i, v := range list {
		if i > 0 {
			e.out = append(e.out, ',')
		}
		if err := e.value(v, depth+1); err != nil {
			return err
		}
	}
	e.out = append(e.out, ']')
	return nil
}

func (e *encoder) string(s string) error {
	start, copied := len(e.out), 0
	e.out = append(e.out, '"')
	for i := range len(s) {
		switch c := s[i]; {
		case c == '"' || c == '\\':
			e.out = append(append(e.out, s[copied:i]...), '\\')
			copied = i
		case mayNeedEscape(c):
			e.out = e.out[:start]
			return e.other(s)
		}
	}
	e.out = append(append(e.out, s[copied:]...), '"')
	return nil
}

func mayNeedEscape(c byte) bool { return c < ' ' || c > '~' || c == '<' || c == '>' || c == '&' }
