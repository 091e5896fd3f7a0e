// Package manual tests README.md and the pages under docs/: their links resolve, and the Go code that they show compiles and runs.
// The package has no code outside its tests.
package manual
