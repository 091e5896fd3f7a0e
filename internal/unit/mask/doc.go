// Package mask replaces secrets in a stream of output.
//
// A tenant chooses both the secrets and the output, so no choice may be expensive. A byte of output costs little more than a search among
// sorted strings of a bounded length, and the secrets take a small multiple of their size in memory. An Aho-Corasick automaton would be
// faster, but needs a state for each byte of each secret.
package mask
