// Package mismatch finds the values of a JSON document that a Go type cannot hold, and describes them in the terms of the document.
//
// A JSON decoder reports only the first one, by Go names and without list indexes, and gives no location for a type that decodes itself.
// The search runs after a decoder has failed, so valid documents cost nothing.
package mismatch

// Tested in apiserver.
