// Package syncmap wraps sync.Map, for use in struct fields.
//
// A sync.Map contains a generic hash trie, which every package that can reach the field compiles again. A [Map] hides that type.
package syncmap
