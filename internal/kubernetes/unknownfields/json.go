package unknownfields

import (
	"bytes"
	"encoding/json/jsontext"
)

// The functions of this file split JSON that a decoder has accepted or an encoder has produced. They neither copy nor decode values, so
// numbers are never rounded, and unchanged values cost only a scan. A nil value represents an absent one.

func isObject(value []byte) bool { return len(value) > 0 && value[0] == '{' }

func isList(value []byte) bool { return len(value) > 0 && value[0] == '[' }

// split returns the items of a list, or the keys and values of an object in turn.
func split(value []byte) [][]byte {
	d := jsontext.NewDecoder(bytes.NewBuffer(value), jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
	parts := make([][]byte, 0, 16)
	_, _ = d.ReadToken() // the opening bracket
	for d.PeekKind() != '}' && d.PeekKind() != ']' {
		part, err := d.ReadValue()
		if err != nil {
			break
		}
		end := int(d.InputOffset())
		parts = append(parts, value[end-len(part):end]) // part itself is valid only until the next read
	}
	return parts
}

// member is a field of a JSON object.
type member struct {
	name       string
	key, value []byte // key is name as JSON
}

// membersOf returns the members of an object in order, and nil for any other value.
func membersOf(value []byte) []member {
	if !isObject(value) {
		return nil
	}
	parts := split(value)
	members := make([]member, len(parts)/2)
	for i := range members {
		members[i] = member{name: unquote(parts[2*i]), key: parts[2*i], value: parts[2*i+1]}
	}
	return members
}

func unquote(key []byte) string {
	name, _ := jsontext.AppendUnquote(nil, key) // it replaces invalid UTF-8, as a decoder does
	return string(name)
}

func byName(members []member) map[string][]byte {
	values := make(map[string][]byte, len(members))
	for _, m := range members {
		values[m.name] = m.value
	}
	return values
}

// lookup returns the value of an object's member.
func lookup(object []byte, name string) []byte { return byName(membersOf(object))[name] }

// joinMembers encodes an object, without the members whose value is nil.
func joinMembers(members []member) []byte {
	size := len("{}")
	for _, m := range members {
		size += len(m.key) + len(m.value) + len(":,")
	}
	out := append(make([]byte, 0, size), '{')
	for _, m := range members {
		if m.value == nil {
			continue
		}
		if len(out) > 1 {
			out = append(out, ',')
		}
		out = append(out, m.key...)
		out = append(out, ':')
		out = append(out, m.value...)
	}
	return append(out, '}')
}

// joinItems encodes a list.
func joinItems(items [][]byte) []byte {
	out := append([]byte("["), bytes.Join(items, []byte(","))...)
	return append(out, ']')
}

// within reports whether whole contains everything in part.
func within(part, whole []byte) bool {
	if !isObject(part) || !isObject(whole) {
		return bytes.Equal(part, whole)
	}
	values := byName(membersOf(whole))
	for _, m := range membersOf(part) {
		if !within(m.value, values[m.name]) {
			return false
		}
	}
	return true
}
