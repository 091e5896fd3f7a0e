// Package dataarchive turns a directory of lasting data into a stream, and a stream that it does not trust into a directory.
//
// The stream is a tar file in the pax format, with holes in GNU tar's sparse format 0.1. Its first and its last entry are the directory
// itself. A pax comment in the first marks the stream as an export. One in the last has the number of the entries before it, and the
// CRC-32C of their bytes. One in a global header after the first entry names the data's owner and the agent's user. Other readers ignore
// these comments.
//
// Numeric owners, modes, modification and access times, symbolic and hard links, named pipes, holes and extended attributes other than the
// machine's own labels are reproduced. Sockets are skipped. Anything else is an error, and so is every call on systems other than Linux and
// macOS. Between two agents that are not root, the files of the first one's user become those of the second one's.
//
// Memory does not grow with the size or the number of files, except that Write remembers a file with hard links until it has seen them all.
// Nothing else may use the directory during a call.
package dataarchive
