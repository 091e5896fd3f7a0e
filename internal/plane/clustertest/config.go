package clustertest

import (
	"fmt"
	"net"
	"reflect"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel/trace"

	"github.com/keelson-dev/keelson/internal/plane"
	"github.com/keelson-dev/keelson/store"
)

// RequireFieldsArrive sets each field that a public Config shares with plane.Config, one at a time. It requires that convert
// passes the value on to the field of the same name, and to no other. A field that the public type lacks fails the test.
func RequireFieldsArrive[C any](t *testing.T, convert func(*C) plane.Config) {
	for shared := range reflect.TypeFor[plane.Config]().Fields() {
		t.Run(shared.Name, func(t *testing.T) {
			var public C
			unset := reflect.ValueOf(convert(&public))
			field := reflect.ValueOf(&public).Elem().FieldByName(shared.Name)
			require.True(t, field.IsValid(), "%T has no such field", public)
			fill(field, 0)
			for f, got := range reflect.ValueOf(convert(&public)).Fields() {
				want := unset.FieldByName(f.Name)
				if f.Name == shared.Name {
					want = field
					require.NotEqual(t, describe(unset.FieldByName(f.Name)), describe(field), "the test has not set the field")
				}
				require.Equal(t, describe(want), describe(got), f.Name)
			}
		})
	}
}

// maxDepth keeps fill out of the types of other packages, some of which are recursive.
const maxDepth = 2

// fill sets v, and the exported fields and elements within it, to values that are not zero.
func fill(v reflect.Value, depth int) {
	switch v.Kind() {
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Int, reflect.Int32, reflect.Int64:
		v.SetInt(7)
	case reflect.String:
		v.SetString("set")
	case reflect.Func:
		v.Set(reflect.MakeFunc(v.Type(), func([]reflect.Value) []reflect.Value { return nil }))
	case reflect.Map:
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(reflect.Zero(v.Type().Key()), reflect.Zero(v.Type().Elem()))
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		if depth < maxDepth {
			fill(v.Elem(), depth+1)
		}
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fill(v.Index(0), depth+1)
	case reflect.Struct:
		for f, field := range v.Fields() {
			if f.IsExported() && depth < maxDepth {
				fill(field, depth+1)
			}
		}
	case reflect.Interface:
		if all := reflect.ValueOf(&interfaces{}); all.Type().Implements(v.Type()) {
			v.Set(all)
		}
	}
}

// interfaces has the methods of the interfaces that are fields of a Config. They cannot be called.
type interfaces struct {
	net.Listener
	prometheus.Registerer
	store.Keyring
	trace.TracerProvider
}

// describe prints a value without its type, since a public struct and its internal twin differ only in their types. Pointers within it, and
// functions, are printed as addresses.
func describe(v reflect.Value) string {
	if v.Kind() == reflect.Slice {
		return fmt.Sprintf("%d: %+v", v.Len(), v.Interface())
	}
	return fmt.Sprintf("%+v", v.Interface())
}
