// Package embeddednet reserves a 127.N.0.0/16 of the machine's loopback addresses for one cluster and divides it among
// the cluster's nodes and Services.
//
// A cluster keeps its prefix in the file "network" of its data directory, and each node its index in the file "number"
// of its own directory. Both files are rebuilt if they are missing or corrupt.
package embeddednet
