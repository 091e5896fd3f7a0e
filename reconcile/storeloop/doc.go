// Package storeloop connects package reconcile to the store: [Prefix] is a source of keys, and [Election] runs a loop on one
// member at a time. Both recover from compaction, partitions and expired sessions. A store that is closed, has failed or is no
// longer a member makes the loop's Run fail. docs/blocks.md walks through an application that uses them.
package storeloop
