// Package trust holds the facts about a control plane's certificates that nodes and agents need: their names, where the trusted CAs
// are published, and how to verify a caller. Package clusterpki issues them. Nothing here may import the store.
package trust
