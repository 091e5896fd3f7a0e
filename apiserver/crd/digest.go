package crd

import (
	"crypto/sha256"
	"encoding/binary"
	"math"
	"reflect"
	"slices"
	"strings"

	"github.com/keelson-dev/keelson/internal/collection/memo"
)

// digest returns a key that only identical schemas share, and about the size of the schema's JSON. JSON and protobuf would not do as a
// key, because they omit empty lists, and validation rejects some of those.
func digest(p *JSONSchemaProps) (key memo.Key, size int) {
	data := appendExactly(nil, reflect.ValueOf(p))
	return sha256.Sum256(data), len(data)
}

// appendExactly appends an unambiguous encoding of a part of a schema.
func appendExactly(out []byte, v reflect.Value) []byte {
	if v.Kind() != reflect.Struct && v.IsZero() {
		return append(out, 0)
	}
	out = append(out, 1)
	switch v.Kind() {
	case reflect.Bool:
	case reflect.Uint8:
		out = binary.AppendUvarint(out, v.Uint())
	case reflect.Float64:
		out = binary.AppendUvarint(out, math.Float64bits(v.Float()))
	case reflect.String:
		out = append(binary.AppendVarint(out, int64(v.Len())), v.String()...)
	case reflect.Pointer:
		out = appendExactly(out, v.Elem())
	case reflect.Struct:
		for i := range v.NumField() {
			out = appendExactly(out, v.Field(i))
		}
	case reflect.Slice:
		out = binary.AppendVarint(out, int64(v.Len()))
		for i := range v.Len() {
			out = appendExactly(out, v.Index(i))
		}
	case reflect.Map:
		keys := v.MapKeys()
		slices.SortFunc(keys, func(a, b reflect.Value) int { return strings.Compare(a.String(), b.String()) })
		out = binary.AppendVarint(out, int64(len(keys)))
		for _, key := range keys {
			out = appendExactly(appendExactly(out, key), v.MapIndex(key))
		}
	default:
		out = binary.AppendVarint(out, v.Int())
	}
	return out
}
