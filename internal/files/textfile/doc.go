// Package textfile turns the bytes of a file that a person has saved into text. Every reader of such files uses it, so that all accept the
// same encodings.
package textfile
