package unknownfields

import (
	"bytes"
	"reflect"
)

// merge applies the change from before to after to stored. before is stored after a round trip through the Go type. It and after come from
// one encoder, so equal values have equal bytes. Any of the three, and the result, may be nil for an absent value.
func (p place) merge(stored, before, after []byte) []byte {
	switch {
	case bytes.Equal(before, after):
		return stored
	case bytes.Equal(stored, before):
		return after
	}
	var merged []byte
	switch {
	case isObject(stored) && (before == nil || after == nil):
		return p.mergeOmitted(stored, before, after)
	case isObject(stored) && isObject(before) && isObject(after):
		merged = p.mergeObjects(stored, before, after)
	case isList(stored) && isList(before) && isList(after):
		merged = p.mergeLists(stored, before, after)
	default: // A new object is written whole, because its zero values may be required.
		return after
	}
	// Such a type may read a member under two names, or sort its items. A remnant of stored must not undo the change.
	// That does not concern a placeholder, whose stored value the type cannot read at all.
	if p.hasJSONMethods() && !p.decodesAlike(merged, after) && p.decodesAlike(stored, before) {
		return after
	}
	return merged
}

// mergeOmitted merges a stored object that the Go value omits before or after the change. A struct with omitzero is omitted whenever
// its known fields happen to be zero, which does not mean that the caller has removed the others.
func (p place) mergeOmitted(stored, before, after []byte) []byte {
	zero := p.omittedZero()
	switch {
	case zero == nil:
		return after
	case before == nil:
		return p.merge(stored, zero, after)
	}
	if merged := p.merge(stored, before, zero); !within(merged, zero) {
		return merged
	}
	return nil
}

func (p place) mergeObjects(stored, before, after []byte) []byte {
	storedMembers, members := membersOf(stored), membersOf(after)
	remaining, known := byName(storedMembers), byName(membersOf(before))
	// A map has no unknown keys. A key that only stored has is another spelling, such as 01 for 1.
	isMap := p.kind() == reflect.Map
	for i, m := range members {
		if value := remaining[m.name]; value != nil || !isMap {
			members[i].value = p.mergeMember(m.name, value, known[m.name], m.value)
		}
		delete(remaining, m.name)
	}
	for _, m := range storedMembers {
		if value := remaining[m.name]; value != nil && !isMap {
			m.value = p.mergeMember(m.name, value, known[m.name], nil)
			members = append(members, m)
		}
	}
	return joinMembers(members)
}

// mergeMember merges a member of the object at p. Most are unchanged, so the Go type is not consulted.
func (p place) mergeMember(name string, stored, before, after []byte) []byte {
	if bytes.Equal(before, after) {
		return stored
	}
	return p.member(name).merge(stored, before, after)
}

func (p place) mergeLists(stored, before, after []byte) []byte {
	storedItems, oldItems, items := split(stored), split(before), split(after)
	if len(storedItems) != len(oldItems) { // as with an array
		return after
	}
	for i, origin := range p.origins(oldItems, items) {
		if origin != noOrigin {
			items[i] = p.item().merge(storedItems[origin], oldItems[origin], items[i])
		}
	}
	return joinItems(items)
}
