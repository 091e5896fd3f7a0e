// Package release identifies the release of Keelson in the running binary, from the build information that the Go toolchain records.
package release
