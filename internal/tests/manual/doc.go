// Package manual tests README.md and the pages under docs/: their links resolve, the Go code that they show compiles and runs, and
// the configuration reference is complete. The package has no code outside its tests.
package manual
