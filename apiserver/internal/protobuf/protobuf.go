package protobuf

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"

	"google.golang.org/protobuf/encoding/protowire"
)

// maxDepth bounds how deep messages are nested: types may be recursive, and a message is a stranger's.
const maxDepth = 256

var errTooDeep = errors.New("messages are nested too deep")

// message is what types of k8s.io/apimachinery bring along.
type message interface {
	Marshal() ([]byte, error)
	Unmarshal([]byte) error
}

// Codec writes and reads values of the struct type T.
type Codec[T any] struct {
	messages map[reflect.Type][]tagged // the fields of T and of all that it is made of
	buffers  sync.Pool                 // of *[]byte; growing one for each large message would allocate five times its size
}

// New reads the tags of a type.
func New[T any]() *Codec[T] {
	c := &Codec[T]{messages: map[reflect.Type][]tagged{}}
	c.add(reflect.TypeFor[T]())
	return c
}

func (c *Codec[T]) add(t reflect.Type) {
	for t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice || t.Kind() == reflect.Map {
		t = t.Elem()
	}
	if _, known := c.messages[t]; known || t.Kind() != reflect.Struct {
		return
	}
	c.messages[t] = readTags(t)
	for _, f := range c.messages[t] {
		c.add(t.Field(f.index).Type)
	}
}

// Marshal gives the protobuf form.
func (c *Codec[T]) Marshal(v *T) ([]byte, error) {
	buffer, ok := c.buffers.Get().(*[]byte)
	if !ok {
		buffer = new([]byte)
	}
	defer c.buffers.Put(buffer)

	var err error
	*buffer, err = c.appendMessage((*buffer)[:0], reflect.ValueOf(v).Elem())
	return slices.Clone(*buffer), err
}

// Unmarshal reads the protobuf form. Fields that the type does not have are left out.
func (c *Codec[T]) Unmarshal(data []byte, v *T) error {
	return c.readMessage(data, reflect.ValueOf(v).Elem(), 0)
}

// tagged is a struct field with its number and wire type.
type tagged struct {
	index  int
	number protowire.Number
	wire   protowire.Type
}

// readTags reads the tags of a struct: protobuf:"bytes,2,opt,name=spec".
func readTags(t reflect.Type) []tagged {
	var out []tagged
	for i := range t.NumField() {
		parts := strings.SplitN(t.Field(i).Tag.Get("protobuf"), ",", 3)
		if len(parts) < 2 {
			continue
		}
		number, err := strconv.ParseInt(parts[1], 10, 32)
		if err != nil {
			continue
		}
		f := tagged{index: i, number: protowire.Number(number), wire: protowire.BytesType}
		switch parts[0] {
		case "varint":
			f.wire = protowire.VarintType
		case "fixed64":
			f.wire = protowire.Fixed64Type
		}
		out = append(out, f)
	}
	return out
}

func (c *Codec[T]) appendMessage(out []byte, v reflect.Value) ([]byte, error) {
	if m, ok := v.Addr().Interface().(message); ok && v.Type() != reflect.TypeFor[T]() {
		data, err := m.Marshal()
		return append(out, data...), err
	}
	var err error
	for _, f := range c.messages[v.Type()] {
		if out, err = c.appendField(out, f, v.Field(f.index)); err != nil {
			return nil, fmt.Errorf("%s: %w", v.Type().Field(f.index).Name, err)
		}
	}
	return out, nil
}

func (c *Codec[T]) appendField(out []byte, f tagged, v reflect.Value) ([]byte, error) {
	switch v.Kind() {
	case reflect.Pointer:
		if v.IsNil() {
			return out, nil
		}
		return c.appendOne(out, f, v.Elem())
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			if v.IsNil() { // an empty one is told apart, as by Kubernetes' types
				return out, nil
			}
			return c.appendOne(out, f, v)
		}
		var err error
		for i := range v.Len() {
			if out, err = c.appendOne(out, f, v.Index(i)); err != nil {
				return nil, err
			}
		}
		return out, nil
	case reflect.Map:
		return c.appendMap(out, f, v)
	case reflect.Struct:
		return c.appendOne(out, f, v)
	}
	if v.IsZero() {
		return out, nil
	}
	return c.appendOne(out, f, v)
}

// appendMap writes a map as protobuf has it: messages with a key and a value, here in the order of the keys.
func (c *Codec[T]) appendMap(out []byte, f tagged, v reflect.Value) ([]byte, error) {
	if v.Len() == 0 {
		return out, nil
	}
	type pair struct {
		key   string
		value reflect.Value // addressable
	}
	pairs := make([]pair, 0, v.Len())
	for it := v.MapRange(); it.Next(); {
		value := reflect.New(v.Type().Elem()).Elem()
		value.SetIterValue(it)
		pairs = append(pairs, pair{key: it.Key().String(), value: value})
	}
	slices.SortFunc(pairs, func(a, b pair) int { return strings.Compare(a.key, b.key) })

	for _, p := range pairs {
		out = protowire.AppendTag(out, f.number, protowire.BytesType)
		start := len(out)
		entry := protowire.AppendString(protowire.AppendTag(out, 1, protowire.BytesType), p.key)
		entry, err := c.appendOne(entry, tagged{number: 2, wire: protowire.BytesType}, p.value)
		if err != nil {
			return nil, err
		}
		out = insertLength(entry, start)
	}
	return out, nil
}

// appendOne writes one value with its tag.
func (c *Codec[T]) appendOne(out []byte, f tagged, v reflect.Value) ([]byte, error) {
	out = protowire.AppendTag(out, f.number, f.wire)
	switch v.Kind() {
	case reflect.String:
		return protowire.AppendString(out, v.String()), nil
	case reflect.Bool:
		return protowire.AppendVarint(out, protowire.EncodeBool(v.Bool())), nil
	case reflect.Int32, reflect.Int64:
		return protowire.AppendVarint(out, uint64(v.Int())), nil
	case reflect.Float64:
		return protowire.AppendFixed64(out, math.Float64bits(v.Float())), nil
	case reflect.Slice:
		return protowire.AppendBytes(out, v.Bytes()), nil
	case reflect.Struct:
		start := len(out)
		out, err := c.appendMessage(out, v)
		if err != nil {
			return nil, err
		}
		return insertLength(out, start), nil
	}
	return nil, fmt.Errorf("a %v has no protobuf form", v.Type())
}

// insertLength puts the length of out[start:] before it. That is much cheaper than a buffer for each level of a deep message.
func insertLength(out []byte, start int) []byte {
	var buffer [binary.MaxVarintLen64]byte
	return slices.Insert(out, start, protowire.AppendVarint(buffer[:0], uint64(len(out)-start))...)
}

func (c *Codec[T]) readMessage(data []byte, v reflect.Value, depth int) error {
	if depth > maxDepth {
		return errTooDeep
	}
	if m, ok := v.Addr().Interface().(message); ok && v.Type() != reflect.TypeFor[T]() {
		return m.Unmarshal(data)
	}
	fields := c.messages[v.Type()]
	for len(data) > 0 {
		number, wire, value, rest, err := split(data)
		if err != nil {
			return err
		}
		data = rest
		i := slices.IndexFunc(fields, func(f tagged) bool { return f.number == number })
		if i < 0 {
			continue // of a later version
		}
		if fields[i].wire != wire {
			return fmt.Errorf("field %d of %v has wire type %d, want %d", number, v.Type(), wire, fields[i].wire)
		}
		if err := c.readField(value, v.Field(fields[i].index), depth); err != nil {
			return err
		}
	}
	return nil
}

// split takes the first field off a message.
func split(message []byte) (number protowire.Number, wire protowire.Type, value, rest []byte, err error) {
	number, wire, tag := protowire.ConsumeTag(message)
	if tag < 0 {
		return 0, 0, nil, nil, protowire.ParseError(tag)
	}
	n := protowire.ConsumeFieldValue(number, wire, message[tag:])
	if n < 0 {
		return 0, 0, nil, nil, protowire.ParseError(n)
	}
	return number, wire, message[tag : tag+n], message[tag+n:], nil
}

func (c *Codec[T]) readField(data []byte, v reflect.Value, depth int) error {
	switch v.Kind() {
	case reflect.Pointer:
		if v.IsNil() {
			v.Set(reflect.New(v.Type().Elem()))
		}
		return c.readOne(data, v.Elem(), depth)
	case reflect.Slice:
		if v.Type().Elem().Kind() != reflect.Uint8 {
			one := reflect.New(v.Type().Elem()).Elem()
			if err := c.readOne(data, one, depth); err != nil {
				return err
			}
			v.Set(reflect.Append(v, one))
			return nil
		}
	case reflect.Map:
		return c.readMapEntry(data, v, depth)
	}
	return c.readOne(data, v, depth)
}

func (c *Codec[T]) readMapEntry(data []byte, v reflect.Value, depth int) error {
	entry, n := protowire.ConsumeBytes(data)
	if n < 0 {
		return protowire.ParseError(n)
	}
	key := ""
	value := reflect.New(v.Type().Elem()).Elem()
	for len(entry) > 0 {
		number, wire, part, rest, err := split(entry)
		if err != nil {
			return err
		}
		entry = rest
		if wire != protowire.BytesType {
			continue
		}
		switch number {
		case 1:
			content, _ := protowire.ConsumeBytes(part)
			key = string(content)
		case 2:
			if err := c.readOne(part, value, depth); err != nil {
				return err
			}
		}
	}
	if v.IsNil() {
		v.Set(reflect.MakeMap(v.Type()))
	}
	v.SetMapIndex(reflect.ValueOf(key), value)
	return nil
}

// readOne reads one value, whose wire type has been checked.
func (c *Codec[T]) readOne(data []byte, v reflect.Value, depth int) error {
	switch v.Kind() {
	case reflect.Bool, reflect.Int32, reflect.Int64:
		n, size := protowire.ConsumeVarint(data)
		if size < 0 {
			return protowire.ParseError(size)
		}
		if v.Kind() == reflect.Bool {
			v.SetBool(n != 0)
		} else if v.Kind() == reflect.Int32 {
			v.SetInt(int64(int32(n)))
		} else {
			v.SetInt(int64(n))
		}
		return nil
	case reflect.Float64:
		n, size := protowire.ConsumeFixed64(data)
		if size < 0 {
			return protowire.ParseError(size)
		}
		v.SetFloat(math.Float64frombits(n))
		return nil
	}
	content, n := protowire.ConsumeBytes(data)
	if n < 0 {
		return protowire.ParseError(n)
	}
	switch v.Kind() {
	case reflect.String:
		v.SetString(string(content))
	case reflect.Slice:
		v.SetBytes(slices.Clone(content))
	case reflect.Struct:
		return c.readMessage(content, v, depth+1)
	default:
		return fmt.Errorf("a %v has no protobuf form", v.Type())
	}
	return nil
}
