// Package manual tests README.md and the pages under docs/: their links and go doc commands resolve, the Go code that they show compiles
// and runs, the errors that they quote exist, and the configuration reference is complete. The package has no code outside its tests.
package manual
