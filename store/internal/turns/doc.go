// Package turns provides a first-in, first-out mutex for each key. A wait can be canceled with a context, and lets virtual time pass.
package turns

// Tested in store.
