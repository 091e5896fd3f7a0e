package crd

import (
	"bufio"
	"crypto/sha256"
	"encoding/binary"
	"math"
	"reflect"
	"strconv"

	"github.com/keelson-dev/keelson/internal/collection/memo"
)

// digest returns a key that only identical schemas share, and about the size of the schema's JSON. JSON and protobuf would not do as a
// key, because they omit empty lists, and validation rejects some of those.
func digest(p *JSONSchemaProps) (key memo.Key, size int) {
	hash := sha256.New()
	d := digester{out: bufio.NewWriter(hash)}
	d.value(reflect.ValueOf(p))
	_ = d.out.Flush() // a hash never fails
	return memo.Key(hash.Sum(nil)), d.size
}

// digester writes an unambiguous encoding of a schema.
type digester struct {
	out  *bufio.Writer
	size int
}

func (d *digester) number(n uint64) {
	written, _ := d.out.Write(binary.AppendUvarint(d.out.AvailableBuffer(), n))
	d.size += written
}

func (d *digester) text(s string) {
	d.number(uint64(len(s)))
	written, _ := d.out.WriteString(s)
	d.size += written
}

func (d *digester) value(v reflect.Value) {
	switch v.Kind() {
	case reflect.Bool:
		d.text(strconv.FormatBool(v.Bool()))
	case reflect.Uint8:
		d.number(v.Uint())
	case reflect.Float64:
		d.number(math.Float64bits(v.Float()))
	case reflect.String:
		d.text(v.String())
	case reflect.Pointer:
		if !v.IsNil() { // only the root can be
			d.value(v.Elem())
		}
	case reflect.Struct:
		d.fields(v)
	case reflect.Slice:
		d.number(uint64(v.Len()))
		for i := range v.Len() {
			d.value(v.Index(i))
		}
	case reflect.Map:
		if schemas, ok := reflect.TypeAssert[map[string]JSONSchemaProps](v); ok {
			digestMap(d, schemas)
		} else {
			digestMap(d, v.Interface().(map[string]SchemaOrStringArray))
		}
	default:
		d.number(uint64(v.Int()))
	}
}

// fields writes the fields that are not zero, which tells nil from empty.
func (d *digester) fields(v reflect.Value) {
	for i := range v.NumField() {
		if f := v.Field(i); !f.IsZero() {
			d.number(uint64(i + 1))
			d.value(f)
		}
	}
	d.number(0)
}

func digestMap[V any](d *digester, m map[string]V) {
	d.number(uint64(len(m)))
	var value V
	for _, key := range sortedKeys(m) {
		d.text(key)
		value = m[key]
		d.value(reflect.ValueOf(&value).Elem())
	}
}
