// Package ordered holds a B-tree of github.com/google/btree in an interface, for use in struct fields.
//
// A package that can reach a field of a generic type compiles all methods of that type again. With a [Tree], only the package that calls
// [New] does. Iteration is done by functions, because a callback that passes through an interface moves to the heap.
//
// Any number of goroutines may read a tree. A write, or [Clone], needs exclusive access.
package ordered
