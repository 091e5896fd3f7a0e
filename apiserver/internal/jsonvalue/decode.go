package jsonvalue

import (
	"bytes"
	"encoding/json/jsontext"
	"errors"
	"io"
	"strconv"
)

// maxDepth is the nesting beyond which a document is left to the caller.
const maxDepth = 200

// DecodeObject decodes a JSON object as sigs.k8s.io/json does, with whole numbers as int64. It returns nil for anything that
// needs an error or a warning, such as invalid syntax or a duplicate key; the caller then asks that package.
func DecodeObject(data []byte) map[string]any {
	// Invalid UTF-8 is replaced, as in that package. Duplicate keys are found more cheaply by the maps than by the decoder.
	d := jsontext.NewDecoder(bytes.NewBuffer(data), jsontext.AllowInvalidUTF8(true), jsontext.AllowDuplicateNames(true))
	value, ok := decode(d)
	if _, err := d.ReadToken(); !ok || !errors.Is(err, io.EOF) {
		return nil
	}
	object, _ := value.(map[string]any)
	return object
}

func decode(d *jsontext.Decoder) (_ any, ok bool) {
	token, err := d.ReadToken()
	if err != nil || d.StackDepth() > maxDepth {
		return nil, false
	}
	switch token.Kind() {
	case '{':
		return decodeMembers(d)
	case '[':
		return decodeItems(d)
	case '"':
		return token.String(), true
	case '0':
		text := token.String()
		if n, err := strconv.ParseInt(text, 10, 64); err == nil {
			return n, true
		}
		f, err := strconv.ParseFloat(text, 64)
		return f, err == nil
	case 't', 'f':
		return token.Bool(), true
	}
	return nil, token.Kind() == 'n'
}

func decodeMembers(d *jsontext.Decoder) (_ map[string]any, ok bool) {
	object := map[string]any{}
	for count := 1; ; count++ {
		token, err := d.ReadToken()
		if err != nil || token.Kind() == '}' {
			return object, err == nil
		}
		name := token.String()
		if object[name], ok = decode(d); !ok || len(object) != count {
			return nil, false
		}
	}
}

func decodeItems(d *jsontext.Decoder) ([]any, bool) {
	list := []any{}
	for d.PeekKind() != ']' {
		item, ok := decode(d)
		if !ok {
			return nil, false
		}
		list = append(list, item)
	}
	_, err := d.ReadToken()
	return list, err == nil
}
