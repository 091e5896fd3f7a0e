// Package structtags finds the struct tags of a kind that package crd would apply, but that have no effect: the kind was not passed
// to crd.Tagged, or a later With has replaced what that added. The control plane applies them for Config.Parts, and warns
// otherwise.
package structtags
