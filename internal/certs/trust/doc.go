// Package trust holds what nodes and agents need to know about a control plane's certificates: their names, where the trusted CAs
// are published, and how to verify a caller. Package clusterpki issues them. Nothing here may import the store.
package trust
