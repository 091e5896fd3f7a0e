package mismatch

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"reflect"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
)

// maxQuoted is how many bytes of a value, a path or an error are shown.
const maxQuoted = 256

// requirement describes a valid replacement for raw, which failed with err.
func (m member) requirement(raw []byte, err error) string {
	want := expectation(indirect(m.typ), err)
	switch {
	case m.quoted:
		return want + ", in quotes"
	case raw[0] == '"' && string(raw) != `"null"` && m.decode(raw[1:len(raw)-1]) == nil:
		return want + ": remove the quotes"
	case !strings.ContainsRune(`"[{`, rune(raw[0])) && indirect(m.typ).Kind() == reflect.String &&
		m.decode(fmt.Appendf(nil, "%q", raw)) == nil:
		return want + ": put it in quotes"
	}
	return want
}

// expectation describes the values of a type. err is the description of a type that only the application knows.
func expectation(t reflect.Type, err error) string {
	switch t {
	case reflect.TypeFor[resource.Quantity]():
		return "must be a quantity, such as 2, 500m, 4G or 4Gi"
	case reflect.TypeFor[metav1.Duration]():
		return "must be a duration with the units h, m, s or ms, such as 30s or 1h30m"
	case reflect.TypeFor[time.Duration]():
		return "must be an integer number of nanoseconds"
	case reflect.TypeFor[metav1.Time](), reflect.TypeFor[time.Time]():
		return "must be a time in RFC 3339 format, such as 2006-01-02T15:04:05Z"
	case reflect.TypeFor[metav1.MicroTime]():
		return "must be a time in RFC 3339 format with microseconds, such as 2006-01-02T15:04:05.000000Z"
	case reflect.TypeFor[intstr.IntOrString]():
		return "must be a 32-bit integer or a string"
	case reflect.TypeFor[json.Number]():
		return "must be a number"
	}
	if decodesItself(t) {
		return ownExpectation(err)
	}
	switch zero := reflect.Zero(t); {
	case t.Kind() == reflect.String:
		return "must be a string"
	case t.Kind() == reflect.Bool:
		return "must be true or false"
	case zero.CanInt():
		return fmt.Sprintf("must be an integer of at most %d bits", t.Bits())
	case zero.CanUint():
		return fmt.Sprintf("must be an integer from 0 to %d", uint64(math.MaxUint64)>>(64-t.Bits()))
	case zero.CanFloat():
		return "must be a number"
	case t.Kind() == reflect.Slice && t.Elem().Kind() == reflect.Uint8:
		return "must be a string in base64"
	case t.Kind() == reflect.Slice, t.Kind() == reflect.Array:
		return "must be a list"
	case t.Kind() == reflect.Struct, t.Kind() == reflect.Map:
		return "must be an object"
	}
	return shorten(err.Error())
}

// ownExpectation returns the error of a type that decodes itself, without Go's names if it comes from a JSON decoder.
func ownExpectation(err error) string {
	wrong, ok := errors.AsType[*json.UnmarshalTypeError](err)
	if !ok || wrong.Type == nil {
		return shorten(err.Error())
	}
	want := "must be a string" // the decoder requires a string for UnmarshalText
	if t := indirect(wrong.Type); !decodesItself(t) {
		want = expectation(t, err)
	}
	return strings.TrimSpace(wrong.Field + " " + want)
}

// shown returns a value for a field.Error.
func shown(raw json.RawMessage) any {
	var text string
	switch {
	case raw[0] == '"' && json.Unmarshal(raw, &text) == nil:
		return shorten(text)
	case len(raw) > maxQuoted:
		return shorten(string(raw))
	}
	return raw
}

func shorten(text string) string {
	if len(text) <= maxQuoted {
		return text
	}
	return strings.ToValidUTF8(text[:maxQuoted], "") + "..."
}
