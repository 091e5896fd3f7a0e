package footprint

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"reflect"

	"google.golang.org/protobuf/encoding/protowire"
)

// The range of times that RFC 3339 can express, the years 0 to 9999, in seconds since 1970.
const minTime, maxTime = -62_167_219_200, 253_402_300_799

var (
	// Generated decoders accept some malformed input, such as a field number that overflows, so it cannot be left to them.
	errMalformed = errors.New("it is not well-formed protobuf")
	errNotJSON   = errors.New("it has a raw value that is not valid JSON")
	errNotFinite = errors.New("it has a number that is not finite")
)

// Protobuf estimates a protobuf message, without its envelope, that is decoded into a generated Go type.
func (t *Types) Protobuf(message []byte, into reflect.Type) Size {
	return t.protobuf(message, into, false)
}

func (t *Types) protobuf(message []byte, into reflect.Type, skims bool) Size {
	s := scan{types: t, skims: skims}
	s.text = int64(len(message))
	of, allocated := t.shapeOf(into).target()
	s.Bytes = allocated
	s.content(message, of, 0)
	return s.Size
}

// Stored estimates an object in its stored form after unpacking: JSON, or protobuf in its envelope.
func (t *Types) Stored(data []byte, into reflect.Type) Size { return t.stored(data, into, false) }

func (t *Types) stored(data []byte, into reflect.Type, skims bool) Size {
	const prefix, messageField = "k8s\x00", 2
	envelope, ok := bytes.CutPrefix(data, []byte(prefix))
	s := scan{skims: skims}
	if !ok {
		if s.skimmed(data) {
			return s.Size
		}
		return t.JSON(data, into)
	}
	var message []byte
	for len(envelope) > 0 {
		if f := s.next(&envelope); f.number == messageField {
			message = f.content
		}
	}
	return t.protobuf(message, into, skims)
}

// wireField is one field of a message.
type wireField struct {
	number  int
	typ     protowire.Type
	content []byte // if it is length-delimited
	value   uint64 // if it is a varint or has 64 bits
}

// next consumes a field. If that is malformed, it consumes everything and returns the number 0.
func (s *scan) next(data *[]byte) (f wireField) {
	number, typ, n := protowire.ConsumeTag(*data)
	if n >= 0 {
		*data = (*data)[n:]
		switch typ {
		case protowire.BytesType:
			f.content, n = protowire.ConsumeBytes(*data)
		case protowire.VarintType:
			f.value, n = protowire.ConsumeVarint(*data)
		case protowire.Fixed64Type:
			f.value, n = protowire.ConsumeFixed64(*data)
		case protowire.Fixed32Type:
			_, n = protowire.ConsumeFixed32(*data)
		default:
			n = -1
		}
	}
	if n < 0 {
		s.rejected, *data = errMalformed, nil
		return wireField{}
	}
	*data = (*data)[n:]
	f.number, f.typ = int(number), typ
	return f
}

// content counts a length-delimited value. depth is that of its container in JSON.
func (s *scan) content(data []byte, of *shape, depth int) {
	s.Indentation += 2 * int64(depth)
	if len(data) == 0 || of == nil {
		return
	}
	switch of.form {
	case formStruct, formUnion:
		s.message(data, of, depth+1)
	case formList: // A list that is a value of a map is the first field of a message.
		s.message(data, &shape{numbered: []*shape{1: of}}, depth)
	case formRaw, formFieldSet, formQuantity, formTime, formIntOrString:
		for len(data) > 0 {
			f := s.next(&data)
			s.Bytes += int64(len(f.content))
			if f.number == 1 {
				s.wrapped(f, of.form, depth)
			}
		}
	default:
		s.Bytes += int64(len(data))
		s.text += escapes(data)
	}
}

// wrapped checks the first field of a message that is a single value in JSON.
func (s *scan) wrapped(f wireField, as form, depth int) {
	switch as {
	case formQuantity:
		if s.rejected == nil {
			s.rejected = checkStoredQuantity(f.content)
		}
	case formTime:
		if seconds := int64(f.value); seconds < minTime || seconds > maxTime {
			s.unreadable(fmt.Errorf("it has a time, %d seconds from 1970, that is not in the years 0 to 9999", seconds))
		}
	case formIntOrString:
		if f.value > 1 {
			s.unreadable(fmt.Errorf("it has an IntOrString of type %d, which must be 0 or 1", f.value))
		}
	case formFieldSet: // The field manager replaces those that it cannot read.
		s.text -= int64(len(f.content))
		if !s.skimmed(f.content) {
			s.json(f.content, nil, -1)
		}
	default:
		s.text -= int64(len(f.content))
		s.json(f.content, nil, depth)
		if len(f.content) > 0 && !json.Valid(f.content) {
			s.unreadable(errNotJSON)
		}
	}
}

func (s *scan) message(data []byte, of *shape, depth int) {
	if s.Depth = max(s.Depth, depth); depth > MaxDepth {
		return
	}
	s.nested += int64(len(data))
	number, run := 0, 0 // Encoders write the items of a list one after the other.
	for len(data) > 0 {
		f := s.next(&data)
		if f.number >= len(of.numbered) || of.numbered[f.number] == nil {
			continue
		}
		if run++; f.number != number {
			number, run = f.number, 1
		}
		switch into, allocated := of.numbered[number].target(); {
		case into == nil:
		case into.form == formList:
			s.repeated(f, into.elem, run, depth+1)
		case into.form == formMap:
			s.mapEntry(f.content, into, run, depth+1)
		case into.form == formFloat && (math.IsNaN(math.Float64frombits(f.value)) || math.IsInf(math.Float64frombits(f.value), 0)):
			s.unreadable(errNotFinite)
		default:
			s.Bytes += allocated
			s.content(f.content, into, depth)
		}
	}
}

// repeated counts the nth field of a list.
func (s *scan) repeated(f wireField, item *shape, nth, depth int) {
	of, allocated := item.target()
	packed := f.typ == protowire.BytesType && of != nil && (of.form == formScalar || of.form == formFloat)
	if packed {
		for _, b := range f.content { // It is packed, and this bit ends a number.
			if b < 0x80 {
				s.item(item, true)
			}
		}
		return
	}
	s.item(item, true)
	s.Bytes += allocated
	s.Longest = max(s.Longest, nth)
	if of != nil && of.form == formStruct {
		s.structures = max(s.structures, nth)
	}
	s.content(f.content, of, depth)
}

func (s *scan) mapEntry(data []byte, of *shape, nth, depth int) {
	s.entry(of, nth, true)
	value, allocated := of.elem.target()
	number := value != nil && (value.form == formScalar || value.form == formFloat)
	for values := 0; len(data) > 0; {
		switch f := s.next(&data); {
		case f.number != 1 && f.number != 2, f.number == 2 && number:
		case f.typ != protowire.BytesType: // Generated decoders would treat it as a length anyway.
			s.rejected = errMalformed
		case f.number == 1:
			s.entryKey(f.content, true)
		default:
			if values++; values > 1 { // Each is decoded, and the last one is kept.
				s.Bytes += value.slot()
			}
			s.Bytes += allocated
			s.content(f.content, value, depth)
		}
	}
}
