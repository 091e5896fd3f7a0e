package unknownfields

import (
	"bytes"
	"reflect"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/kubernetes/protoenvelope"
)

// Original is an object as it was read by a get. The zero value is empty. It is not safe for concurrent use.
type Original struct {
	data   []byte        // JSON, or a protobuf envelope
	object kind.Instance // decoded from data
	zeros  bool          // see IncludeZeros
}

// Record remembers that obj was decoded from data. Neither may change afterwards. It does nothing if o is nil.
func (o *Original) Record(data []byte, obj kind.Instance) {
	if o != nil {
		*o = Original{data: data, object: obj}
	}
}

// Describes reports whether o, which may be nil, holds the version that obj is based on. Except for IncludeZeros, the other
// methods require that.
func (o *Original) Describes(obj kind.Instance) bool {
	if o == nil || o.object == nil || reflect.TypeOf(obj) != reflect.TypeOf(o.object) {
		return false
	}
	sameVersion := obj.GetResourceVersion() == "" || obj.GetResourceVersion() == o.object.GetResourceVersion()
	return sameVersion && o.object.GetName() == obj.GetName() && o.object.GetNamespace() == obj.GetNamespace()
}

// Protobuf reports whether the object was read as protobuf, which Merge cannot use.
func (o *Original) Protobuf() bool { return bytes.HasPrefix(o.data, []byte(protoenvelope.Prefix)) }

// LostInProtobuf reports whether the protobuf message that was read has fields that the Go type lacks.
func (o *Original) LostInProtobuf(k *kind.Kind) (bool, error) {
	stored, _, err := protoenvelope.Open(o.data)
	if err != nil {
		return false, err
	}
	encoded, err := k.EncodeProtobuf(o.object)
	if err != nil {
		return false, err
	}
	known, _ := protoenvelope.Message(encoded)
	return !covers(known, stored), nil
}

// Merge returns the JSON that was read, changed as obj differs from the object that was decoded from it. It does not modify obj.
func (o *Original) Merge(k *kind.Kind, obj kind.Instance) ([]byte, error) {
	before, err := k.EncodeJSON(o.object)
	if err != nil {
		return nil, err
	}
	after, err := k.EncodeJSON(kind.Shallow(obj)) // this sets apiVersion and kind
	if err != nil {
		return nil, err
	}
	root := place{document: bytes.TrimSpace(o.data)}
	if !k.IsDynamic() {
		root.goType = k.GoType().Elem()
	}
	merged := root.merge(root.document, before, after)
	switch {
	case bytes.Equal(merged, after):
		return merged, nil
	case o.zeros:
		return root.withZeros(merged, after), nil
	}
	if status := lookup(after, "status"); !bytes.Equal(status, lookup(before, "status")) {
		return root.withZeros(merged, joinMembers([]member{{key: []byte(`"status"`), value: status}})), nil
	}
	return merged, nil
}

// IncludeZeros makes Merge add all zero values that the Go type encodes and the stored object lacks, since a schema can come to require
// one. It reports whether that changes the result for obj.
func (o *Original) IncludeZeros(k *kind.Kind, obj kind.Instance) bool {
	if !o.Describes(obj) || o.Protobuf() {
		return false
	}
	without, _ := o.Merge(k, obj) // after an error, both are nil
	o.zeros = true
	with, _ := o.Merge(k, obj)
	return !bytes.Equal(with, without)
}
