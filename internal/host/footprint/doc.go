// Package footprint estimates what a document costs before it is decoded, and rejects those that cost too much.
//
// A few bytes can stand for a kilobyte: "0," in a list of containers, an empty protobuf message, a line of YAML. [Types] therefore scans
// JSON and protobuf along the Go type that they will be decoded into, and [YAML] counts nodes without building them. A scan takes linear
// time and next to no memory. Syntax errors are left to the decoder.
//
// The weights are measured against the API server's whole write path. The fuzz tests check them against the decoders.
package footprint
