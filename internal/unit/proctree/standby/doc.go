// Package standby lets a binary that imports it wait as the watchdog of an agent. In that process, its initialization does not return
// until the agent has died and has left something to do.
//
// So a waiting watchdog is small, and has run no code of the application. Go initializes a package as soon as its imports are, in the
// order of import paths. This package must therefore import only syscall, which lets it run before package os and all that import that.
//
// The tether is a pipe of which only the agent has the write end. Each line on it is a key, a space and a value. It replaces the earlier
// value of that key, and an empty value removes it.
package standby
