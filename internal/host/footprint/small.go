package footprint

import (
	"bytes"
	"reflect"
)

// JSON within these bounds is far from every limit, whatever it is decoded into.
const (
	smallBytes  = 8 << 10
	smallValues = 384 // objects, lists and commas

	perSmallByte, perSmallValue = 10, 512
)

// Rescanned is Stored for an object whose values have been checked as part of a request. It estimates small JSON, such as most managed
// fields, without a scan. The fields of protobuf are still visited, because a value of any origin can make that form unreadable.
func (t *Types) Rescanned(data []byte, into reflect.Type) Size {
	return t.stored(data, into, true)
}

// skimmed counts JSON without a scan if that is allowed and it is small, and reports whether it has done so.
func (s *scan) skimmed(data []byte) bool {
	if !s.skims || len(data) > smallBytes {
		return false
	}
	values := bytes.Count(data, []byte("{")) + bytes.Count(data, []byte("[")) + bytes.Count(data, []byte(","))
	if values > smallValues {
		return false
	}
	s.text += int64(len(data))
	s.work += int64((perSmallByte-textCopies)*len(data) + perSmallValue*values)
	return true
}
