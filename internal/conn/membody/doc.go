// Package membody marks the response of a subresource handler as complete and in memory. The API server sends it like an object. It treats
// any other response as a stream, which takes a buffer and a flush before each read.
package membody
