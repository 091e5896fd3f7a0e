package unknownfields

import (
	"bytes"

	"google.golang.org/protobuf/encoding/protowire"
)

// covers reports whether the message known has all fields of the message stored, at any depth. known may have more, because Kubernetes
// encodes empty fields too and the server may be an older one. Both have their fields in ascending order; if not, the result is false.
func covers(known, stored []byte) bool {
	if bytes.Equal(known, stored) {
		return true
	}
	for len(stored) > 0 {
		want, ok := nextField(&stored)
		var got wireField
		for ok && got.number < want.number {
			got, ok = nextField(&known)
		}
		if !ok || got.number != want.number || got.wireType != want.wireType {
			return false
		}
		nested := want.wireType == protowire.BytesType && covers(got.value, want.value)
		if !nested && !bytes.Equal(got.value, want.value) {
			return false
		}
	}
	return true
}

type wireField struct {
	number   protowire.Number
	wireType protowire.Type
	value    []byte // without the length
}

// nextField removes the first field from a message. It reports false if there is none, or it is malformed.
func nextField(message *[]byte) (wireField, bool) {
	number, wireType, size := protowire.ConsumeField(*message)
	if size < 0 {
		return wireField{}, false
	}
	_, _, tagSize := protowire.ConsumeTag(*message)
	value := (*message)[tagSize:size]
	if wireType == protowire.BytesType {
		value, _ = protowire.ConsumeBytes(value)
	}
	*message = (*message)[size:]
	return wireField{number: number, wireType: wireType, value: value}, true
}
