// Package jsonpatch applies JSON patches as kube-apiserver does.
//
// It uses version 4 of evanphx/json-patch, because clients rely on where that version departs from RFC 6902: "replace" sets a missing member,
// and a missing value or source of a copy is null.
package jsonpatch

// Tested in apiserver.
