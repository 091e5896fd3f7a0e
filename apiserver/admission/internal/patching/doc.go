// Package patching applies the JSON patches of mutating webhooks and policies.
//
// It uses version 4 of evanphx/json-patch, as kube-apiserver does, because patches rely on where that version departs from RFC 6902: "replace"
// sets a missing member, and a missing value or source of a copy is null.
package patching
