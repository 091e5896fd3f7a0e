// Package unknownfields carries the fields of a stored object that a Go type lacks across a read, a change and an update.
//
// A helper such as Mutate attaches one [Original] to its get and to its update. The transport that decodes the object records the
// encoding there, and later applies the difference between the two Go values to it. Wrappers of a client therefore see ordinary
// requests with the caller's Go type, and nothing is recorded if the server in this process has the same Go type.
// If the Original of an update lacks the object's version, as when a wrapper's cache has served the get, the transport reads it first.
// Without permission for that, the update replaces the object.
//
// # What is kept
//
//   - A value that the caller has not changed stays as it is stored, or absent. But a changed status gets the zero values that the Go
//     type encodes, since they are results too.
//   - A value that the caller removes, such as a pointer or an entry of a map, is removed with everything below it. A struct that is
//     not a pointer cannot be removed: it loses only the fields that the Go type has.
//   - A list item keeps its unknown fields if it is unchanged, or if it is the only changed item with its merge key. The position
//     never identifies an item. The merge key comes from the tag listMapKeys or patchMergeKey, is type for conditions, and is also
//     looked up in the object's managedFields, which reflect the server's schema.
//   - A type with its own JSON methods keeps unknown fields only if they do not affect what it decodes.
package unknownfields
