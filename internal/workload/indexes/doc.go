// Package indexes reads and writes sets of numbers in the form "0,2-4", in which Jobs and arrays of units record their finished indexes.
// Its functions are pure, and their cost depends on the number of intervals, not on the number of indexes.
package indexes
