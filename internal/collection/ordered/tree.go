package ordered

import "github.com/google/btree"

// Tree is a sorted set. Create it with [New] or [Clone]: the functions of this package accept no other implementation.
type Tree[T any] interface {
	Len() int
	Get(key T) (item T, found bool)
	ReplaceOrInsert(item T) (old T, found bool)
	Delete(key T) (old T, found bool)
}

// New returns an empty tree, whose nodes have at most 2*degree children.
func New[T any](degree int, less func(a, b T) bool) Tree[T] { return btree.NewG(degree, less) }

// Clone returns a copy in constant time. The two trees share their nodes until they are written, and may be used concurrently.
func Clone[T any](t Tree[T]) Tree[T] { return t.(*btree.BTreeG[T]).Clone() }

// Ascend visits the items in order, until visit returns false.
func Ascend[T any](t Tree[T], visit func(T) bool) { t.(*btree.BTreeG[T]).Ascend(visit) }

// AscendFrom is like [Ascend], but skips the items that are less than first.
func AscendFrom[T any](t Tree[T], first T, visit func(T) bool) {
	t.(*btree.BTreeG[T]).AscendGreaterOrEqual(first, visit)
}
