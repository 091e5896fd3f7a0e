// Package heapsize estimates the memory of decoded objects. The estimate depends on an object's content alone, not on spare capacity or on
// parts that it shares with others, so every server arrives at the same one.
package heapsize
