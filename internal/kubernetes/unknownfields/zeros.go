package unknownfields

import "bytes"

// withZeros adds the members of known, which the Go type has encoded, that a merged value lacks. Those are zero values, unless a type with
// JSON methods has rearranged something: then nothing is added.
func (p place) withZeros(merged, known []byte) []byte {
	if p.goType == nil {
		return merged
	}
	if filled := addAbsent(merged, known); !bytes.Equal(filled, merged) && p.decodesAlike(filled, merged) {
		return filled
	}
	return merged
}

// addAbsent returns value with the members, at any depth, that only known has.
func addAbsent(value, known []byte) []byte {
	switch {
	case value == nil:
		return known
	case bytes.Equal(value, known):
		return value
	case isObject(value) && isObject(known):
		members, knownMembers := membersOf(value), membersOf(known)
		absent := byName(knownMembers)
		for i, m := range members {
			members[i].value = addAbsent(m.value, absent[m.name])
			delete(absent, m.name)
		}
		for _, m := range knownMembers {
			if absent[m.name] != nil {
				members = append(members, m)
			}
		}
		return joinMembers(members)
	case isList(value) && isList(known):
		items, knownItems := split(value), split(known)
		for i := range min(len(items), len(knownItems)) {
			items[i] = addAbsent(items[i], knownItems[i])
		}
		return joinItems(items)
	}
	return value
}
