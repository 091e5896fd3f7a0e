package gonames

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/util/diff"

	"github.com/keelson-dev/keelson/apiserver/internal/laterfields"
)

// Value is a value that marshals under Go names.
type Value struct{ v any }

// Of wraps a value. A nil pointer marshals as null.
func Of(v any) Value { return Value{v} }

// Diff says how two values differ, as a unified diff of their indented forms. It is empty where they are written alike.
func Diff(a, b any) string { return diff.Diff(Of(a), Of(b)) }

// MarshalJSON implements json.Marshaler.
func (v Value) MarshalJSON() ([]byte, error) {
	var out bytes.Buffer
	if err := write(&out, reflect.ValueOf(v.v)); err != nil {
		return nil, err
	}
	return out.Bytes(), nil
}

func write(out *bytes.Buffer, v reflect.Value) error {
	switch v.Kind() {
	case reflect.Invalid:
		out.WriteString("null")
		return nil
	case reflect.Pointer, reflect.Interface:
		if v.IsNil() {
			out.WriteString("null")
			return nil
		}
		return write(out, v.Elem())
	case reflect.Struct:
		if strings.HasPrefix(v.Type().PkgPath(), "k8s.io/apimachinery/") {
			break
		}
		out.WriteByte('{')
		first := true
		if err := fields(out, v, &first); err != nil {
			return err
		}
		out.WriteByte('}')
		return nil
	case reflect.Slice:
		if v.IsNil() || v.Type().Elem().Kind() == reflect.Uint8 {
			break
		}
		out.WriteByte('[')
		for i := range v.Len() {
			if i > 0 {
				out.WriteByte(',')
			}
			if err := write(out, v.Index(i)); err != nil {
				return err
			}
		}
		out.WriteByte(']')
		return nil
	case reflect.Map:
		if v.IsNil() {
			break
		}
		return entries(out, v)
	}
	data, err := json.Marshal(v.Interface())
	out.Write(data)
	return err
}

func fields(out *bytes.Buffer, v reflect.Value, first *bool) error {
	for i := range v.NumField() {
		f := v.Type().Field(i)
		if !f.IsExported() || v.Field(i).IsZero() && laterfields.Is(v.Type(), f) {
			continue
		}
		if f.Anonymous && f.Type.Kind() == reflect.Struct {
			if err := embedded(out, v.Field(i), first); err != nil {
				return err
			}
			continue
		}
		comma(out, first)
		fmt.Fprintf(out, "%q:", f.Name)
		if err := write(out, v.Field(i)); err != nil {
			return err
		}
	}
	return nil
}

// embedded writes the fields of an embedded struct among those of the outer one.
func embedded(out *bytes.Buffer, v reflect.Value, first *bool) error {
	if !strings.HasPrefix(v.Type().PkgPath(), "k8s.io/apimachinery/") {
		return fields(out, v, first)
	}
	data, err := json.Marshal(v.Interface())
	if inner := bytes.Trim(data, "{}"); err == nil && len(inner) > 0 {
		comma(out, first)
		out.Write(data[1 : len(data)-1])
	}
	return err
}

func entries(out *bytes.Buffer, v reflect.Value) error {
	keys := v.MapKeys()
	slices.SortFunc(keys, func(a, b reflect.Value) int { return cmp.Compare(a.String(), b.String()) })
	out.WriteByte('{')
	first := true
	for _, key := range keys {
		comma(out, &first)
		name, err := json.Marshal(key.String())
		if err != nil {
			return err
		}
		out.Write(append(name, ':'))
		if err := write(out, v.MapIndex(key)); err != nil {
			return err
		}
	}
	out.WriteByte('}')
	return nil
}

func comma(out *bytes.Buffer, first *bool) {
	if !*first {
		out.WriteByte(',')
	}
	*first = false
}
