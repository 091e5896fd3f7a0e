// Package sets holds the black-box tests of package unitset. It has no code outside its tests.
//
// In the same directory as unitset's tests of unexported code, they would make Go compile the control plane again.
package sets
