// Package protoenvelope reads and writes the protobuf envelope in which built-in kinds are stored and sent.
package protoenvelope
