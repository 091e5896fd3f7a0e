// Package teststream feeds bytes to handlers that upgrade their connection, for the fuzz tests of their decoders.
package teststream
