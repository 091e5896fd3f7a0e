package protoenvelope

import (
	"bytes"
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

// Prefix starts the envelope in which built-in kinds are stored and sent (a runtime.Unknown follows).
// Source: k8s.io/apimachinery, serializer/protobuf.
const Prefix = "k8s\x00"

// Wrap wraps an encoded protobuf message in the form that built-in kinds are stored and sent in.
func Wrap(apiVersion, name string, raw []byte) ([]byte, error) {
	u := runtime.Unknown{TypeMeta: runtime.TypeMeta{APIVersion: apiVersion, Kind: name}, Raw: raw}
	out := make([]byte, len(Prefix)+u.Size())
	copy(out, Prefix)
	if _, err := u.MarshalTo(out[len(Prefix):]); err != nil {
		return nil, fmt.Errorf("encode protobuf envelope of %s %s: %w", apiVersion, name, err)
	}
	return out, nil
}

// Open splits a protobuf envelope into the message, which is a part of data, and the kind that it says it is.
func Open(data []byte) ([]byte, schema.GroupVersionKind, error) {
	rest, ok := bytes.CutPrefix(data, []byte(Prefix))
	if !ok {
		return nil, schema.GroupVersionKind{}, fmt.Errorf("provided data does not appear to be a protobuf message, expected prefix %v", []byte(Prefix))
	}
	if raw, about, ok := split(rest); ok {
		var t runtime.TypeMeta
		if err := t.Unmarshal(about); err == nil {
			return raw, schema.FromAPIVersionAndKind(t.APIVersion, t.Kind), nil
		}
	}
	var u runtime.Unknown // an unusual one, or none
	if err := u.Unmarshal(rest); err != nil {
		return nil, schema.GroupVersionKind{}, fmt.Errorf("decode protobuf envelope: %w", err)
	}
	return u.Raw, schema.FromAPIVersionAndKind(u.APIVersion, u.Kind), nil
}

// Message is the protobuf message within an object's stored form. It is false for what is stored as JSON.
func Message(stored []byte) ([]byte, bool) {
	rest, ok := bytes.CutPrefix(stored, []byte(Prefix))
	if !ok {
		return nil, false
	}
	raw, _, ok := split(rest)
	return raw, ok
}

// split finds the message and the type in an envelope as Kubernetes writes it.
func split(envelope []byte) (raw, about []byte, ok bool) {
	for number := protowire.Number(1); len(envelope) > 0; number++ {
		got, wireType, n := protowire.ConsumeTag(envelope)
		if got != number || wireType != protowire.BytesType || number > 4 {
			return nil, nil, false
		}
		content, size := protowire.ConsumeBytes(envelope[n:])
		if size < 0 {
			return nil, nil, false
		}
		switch number {
		case 1:
			about = content
		case 2:
			raw, ok = content, true
		}
		envelope = envelope[n+size:]
	}
	return raw, about, ok
}
