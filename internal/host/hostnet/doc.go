// Package hostnet reports the addresses and connection limit of the machine that the process runs on, and paces its connections.
package hostnet
