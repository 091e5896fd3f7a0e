// Package structtags parses the struct tags that package crd applies, and finds those of a kind that have no effect: the kind was not
// passed to crd.Tagged, or a later With has replaced the functions that crd.Tagged added.
package structtags
