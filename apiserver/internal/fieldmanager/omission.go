package fieldmanager

import (
	"reflect"
	"unsafe"
)

// omission is a quick look at a field of a struct. Most fields of most structs are empty and left out of JSON: they are told from the others
// by where they stand, without a reflect.Value for each.
type omission struct {
	offset uint32
	look   look
}

// look is how a field is seen to be empty.
type look uint8

const (
	closer  look = iota // not at all: it takes a reflect.Value
	address             // nil; an empty map is not seen
	size                // of a string or a slice, the second word
	bytes1              // which are zero
	bytes4
	bytes8
)

// omissionOf is for a field of a struct of type t, at the end of a path of embedded structs.
func omissionOf(t reflect.Type, f *field) omission {
	if !f.empty || len(f.path) == 0 {
		return omission{}
	}
	var o omission
	for _, i := range f.path {
		sf := t.Field(i)
		o.offset += uint32(sf.Offset)
		t = sf.Type
	}
	switch t.Kind() {
	case reflect.Pointer, reflect.Map:
		o.look = address
	case reflect.String, reflect.Slice:
		o.look = size
	case reflect.Bool:
		o.look = bytes1
	case reflect.Int32, reflect.Uint32:
		o.look = bytes4
	case reflect.Int64, reflect.Uint64:
		o.look = bytes8
	}
	return o
}

// in reports whether JSON leaves the field of a struct out; false may also mean that it takes a closer look.
func (o omission) in(structure unsafe.Pointer) bool {
	at := unsafe.Add(structure, o.offset)
	switch o.look {
	case address:
		return *(*unsafe.Pointer)(at) == nil
	case size:
		return *(*int)(unsafe.Add(at, unsafe.Sizeof(uintptr(0)))) == 0
	case bytes1:
		return *(*uint8)(at) == 0
	case bytes4:
		return *(*uint32)(at) == 0
	case bytes8:
		return *(*uint64)(at) == 0
	}
	return false
}

// place is where a struct stands, or nil when it can't be looked at there, such as one within a map.
func place(v reflect.Value) unsafe.Pointer {
	if !v.IsValid() || !v.CanAddr() {
		return nil
	}
	return v.Addr().UnsafePointer()
}
