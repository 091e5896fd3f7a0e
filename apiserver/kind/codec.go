package kind

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	kjson "sigs.k8s.io/json"

	"github.com/keelson-dev/keelson/apiserver/internal/mismatch"
	"github.com/keelson-dev/keelson/apiserver/packed"
	"github.com/keelson-dev/keelson/internal/kubernetes/protoenvelope"
)

// ErrWrongKind is the sentinel for data that is an object, but of another kind than asked.
var ErrWrongKind = errors.New("wrong kind")

// ErrUnconverted is the sentinel for an object that is stored in a former version and could not be converted to the stored one.
var ErrUnconverted = errors.New("the object is stored in a former version and could not be converted")

// StrictError lists unknown and duplicate fields that strict decoding found. The object beside it is usable.
type StrictError struct{ Problems []error }

func (e *StrictError) Error() string { return "strict decoding: " + errors.Join(e.Problems...).Error() }

// Unwrap gives the single problems.
func (e *StrictError) Unwrap() []error { return e.Problems }

type message interface {
	Marshal() ([]byte, error)
	Unmarshal([]byte) error
}

// Protobuf reports whether objects of the kind have a protobuf form.
func (k *Kind) Protobuf() bool {
	if k.goType != nil {
		return k.protobuf
	}
	_, ok := k.New().(message)
	return ok
}

// Encode gives the stored form: the protobuf envelope where the kind has one and is not told otherwise, else JSON.
func (k *Kind) Encode(obj Instance) ([]byte, error) {
	if _, ok := obj.(message); ok && !k.StoreJSON {
		return k.EncodeProtobuf(obj)
	}
	return k.EncodeJSON(obj)
}

// EncodeProtobuf gives the protobuf envelope; the error says so when the kind has no such form.
func (k *Kind) EncodeProtobuf(obj Instance) ([]byte, error) {
	m, ok := obj.(message)
	if !ok {
		return nil, fmt.Errorf("%s: %T has no protobuf form, use JSON", k, obj)
	}
	if sized, ok := obj.(sizedMessage); ok {
		return k.encodeSized(sized)
	}
	raw, err := m.Marshal()
	if err != nil {
		return nil, fmt.Errorf("%s: encode protobuf: %w", k, err)
	}
	return protoenvelope.Wrap(k.APIVersion(), k.Name, raw)
}

// sizedMessage is what generated types have besides, to be written into a larger message.
type sizedMessage interface {
	Size() int
	MarshalToSizedBuffer([]byte) (int, error)
}

// encodeSized is Envelope around a message that is written where it will stand.
func (k *Kind) encodeSized(m sizedMessage) ([]byte, error) {
	version, size := k.APIVersion(), m.Size()
	about := 2 + protowire.SizeBytes(len(version)) + protowire.SizeBytes(len(k.Name))
	out := make([]byte, 0, len(protoenvelope.Prefix)+1+protowire.SizeBytes(about)+1+protowire.SizeBytes(size)+len(envelopeEnd))
	out = append(out, protoenvelope.Prefix...)
	out = protowire.AppendVarint(append(out, 1<<3|2), uint64(about))
	out = protowire.AppendString(append(out, 1<<3|2), version)
	out = protowire.AppendString(append(out, 2<<3|2), k.Name)
	out = protowire.AppendVarint(append(out, 2<<3|2), uint64(size))
	start := len(out)
	out = out[:start+size]
	if n, err := m.MarshalToSizedBuffer(out[start:]); err != nil || n != size {
		return nil, fmt.Errorf("%s: encode protobuf: %d bytes of %d: %w", k, n, size, err)
	}
	return append(out, envelopeEnd...), nil
}

// envelopeEnd are the fields of runtime.Unknown after the message, which are empty: the encoding and type of its content.
const envelopeEnd = "\x1a\x00\x22\x00"

// EncodeJSON gives compact JSON with apiVersion and kind.
func (k *Kind) EncodeJSON(obj Instance) ([]byte, error) {
	k.Stamp(obj)
	var b []byte
	var err error
	if u, ok := obj.(*unstructured.Unstructured); ok {
		b, err = json.Marshal(u.Object)
	} else {
		b, err = json.Marshal(obj)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: encode JSON: %w", k, err)
	}
	return b, nil
}

// EncodeMap gives the object as it is in JSON, as maps, lists and values. Whole numbers are int64, others float64, as are those beyond int64.
func (k *Kind) EncodeMap(obj Instance) (map[string]any, error) {
	if k.Protobuf() { // the types that the converter is made for
		out, err := runtime.DefaultUnstructuredConverter.ToUnstructured(obj)
		if err != nil {
			return nil, fmt.Errorf("%s: encode JSON: %w", k, err)
		}
		out["apiVersion"], out["kind"] = k.APIVersion(), k.Name
		return out, nil
	}
	data, err := k.EncodeJSON(obj)
	if err != nil {
		return nil, err
	}
	var out map[string]any
	if err := kjson.UnmarshalCaseSensitivePreserveInts(data, &out); err != nil {
		return nil, fmt.Errorf("%s: read its JSON: %w", k, err)
	}
	return out, nil
}

// Decode reads either encoding, told apart by the envelope's prefix, also packed as objects are in the store.
func (k *Kind) Decode(data []byte) (Instance, error) {
	data, err := packed.Open(nil, data)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", k, err)
	}
	if bytes.HasPrefix(data, []byte(protoenvelope.Prefix)) {
		return k.DecodeProtobuf(data)
	}
	return k.decodeJSON(data, false, fromStore)
}

// DecodeStored is Decode for the store, where objects may be that were written before k was the stored version. Those are converted, for
// which ctx is; as is the version that was written. An error is ErrUnconverted when the object is in order and its conversion failed.
func (k *Kind) DecodeStored(ctx context.Context, data []byte) (obj Instance, as *Kind, err error) {
	obj, err = k.Decode(data)
	if err == nil {
		k.dropLaterFields(obj) // The data may be that of a later kube-apiserver.
		return obj, k, nil
	}
	written, unknown := identify(data)
	at := slices.IndexFunc(k.Former, func(f *Kind) bool { return f.GroupVersionKind() == written })
	if unknown == nil && at < 0 && errors.Is(err, ErrWrongKind) && !k.IsDynamic() {
		err = fmt.Errorf("%w: as long as objects are stored in that version, it has to be served or stand in kind.Kind.Former", err)
	}
	if unknown != nil || at < 0 {
		return nil, k, err
	}
	as = k.Former[at]
	if obj, err = as.Decode(data); err != nil {
		return nil, as, err
	}
	as.dropLaterFields(obj)
	if as.Custom != nil && as.Default != nil {
		as.Default(obj)
	}
	if obj, err = as.ToStored(ctx, obj); err != nil {
		return nil, as, fmt.Errorf("%w: %w", ErrUnconverted, err)
	}
	return obj, as, nil
}

// identify reads which kind an object in either encoding says that it is.
func identify(data []byte) (schema.GroupVersionKind, error) {
	data, err := packed.Open(nil, data)
	if err != nil {
		return schema.GroupVersionKind{}, err
	}
	if bytes.HasPrefix(data, []byte(protoenvelope.Prefix)) {
		_, gvk, err := protoenvelope.Open(data)
		return gvk, err
	}
	var t runtime.TypeMeta
	err = kjson.UnmarshalCaseSensitivePreserveInts(data, &t)
	return schema.FromAPIVersionAndKind(t.APIVersion, t.Kind), err
}

// DecodeProtobuf reads the protobuf envelope.
func (k *Kind) DecodeProtobuf(data []byte) (Instance, error) {
	obj := k.New()
	m, ok := obj.(message)
	if !ok {
		return nil, fmt.Errorf("%s: %T has no protobuf form, send JSON", k, obj)
	}
	raw, gvk, err := protoenvelope.Open(data)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", k, err)
	}
	if gvk.Kind != "" && gvk != k.GroupVersionKind() {
		return nil, fmt.Errorf("%w: got %s, want %s", ErrWrongKind, gvk, k.GroupVersionKind())
	}
	if err := m.Unmarshal(raw); err != nil {
		return nil, err
	}
	k.Stamp(obj)
	return obj, nil
}

// DecodeJSON reads JSON. With strict, unknown and duplicate fields are returned as a *StrictError beside the object,
// which is valid without them. An object that names another kind is ErrWrongKind; one that names none is taken.
func (k *Kind) DecodeJSON(data []byte, strict bool) (Instance, error) {
	return k.decodeJSON(data, strict, fromProgram)
}

// DecodeRequest is DecodeJSON for what a client or a webhook sent: a custom resource must state its kind and apiVersion.
// The fields of a later Kubernetes release are unknown ones; see [Kind.WithoutLaterFields].
func (k *Kind) DecodeRequest(data []byte, strict bool) (Instance, error) {
	return k.decodeJSON(data, strict, fromRequest)
}

// origin says where JSON came from, which determines how much of it is checked.
type origin int

const (
	fromStore origin = iota
	fromProgram
	fromRequest
)

func (k *Kind) decodeJSON(data []byte, strict bool, from origin) (Instance, error) {
	obj := k.New()
	var problems []error
	var err error
	if _, ok := obj.(*unstructured.Unstructured); ok {
		obj, problems, err = k.decodeDynamic(data, strict, from)
	} else if strict {
		problems, err = kjson.UnmarshalStrict(data, obj)
	} else {
		err = kjson.UnmarshalCaseSensitivePreserveInts(data, obj)
	}
	if err != nil && from != fromStore && !k.IsDynamic() && !k.Protobuf() && !k.namesAnother(data) {
		return nil, mismatch.Locate(err, data, k.GoType())
	}
	if err != nil {
		return nil, err // clients of kube-apiserver know these texts
	}
	gvk := obj.GetObjectKind().GroupVersionKind()
	if !k.IsDynamic() { // each of kind and apiVersion may be left out
		gvk.Kind = cmp.Or(gvk.Kind, k.Name)
		if gvk.GroupVersion().Empty() {
			gvk.Group, gvk.Version = k.Group, k.Version
		}
	}
	if gvk.Kind != "" && gvk != k.GroupVersionKind() {
		return nil, fmt.Errorf("%w: got %s, want %s", ErrWrongKind, gvk, k.GroupVersionKind())
	}
	k.Stamp(obj)
	if from == fromRequest {
		if unknown := k.dropLaterFields(obj); strict {
			problems = append(problems, unknown...)
		}
	}
	if len(problems) > 0 {
		return obj, &StrictError{problems}
	}
	return obj, nil
}

// namesAnother reports whether a document has another kind or version, so that its fields cannot be expected to fit.
func (k *Kind) namesAnother(data []byte) bool {
	gvk, err := identify(data)
	return err == nil && (cmp.Or(gvk.Kind, k.Name) != k.Name || cmp.Or(gvk.Version, k.Version) != k.Version)
}

// StatusOf returns the addressable Status field of an object, or an invalid Value when it has none.
func StatusOf(obj Instance) reflect.Value {
	v := reflect.ValueOf(obj)
	if v.Kind() != reflect.Pointer || v.Elem().Kind() != reflect.Struct {
		return reflect.Value{}
	}
	return v.Elem().FieldByName("Status")
}
