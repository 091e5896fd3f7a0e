// Package testenv decides which tests run, and at what size: by the environment variable KEELSON_LONG_TESTS, and by probes of the machine.
//
// A probe uses the machine's own binaries and no code of this module, so that a bug in the code under test cannot cause a skip.
package testenv
