// Package pidinit lets a binary that imports it serve as process 1 of a PID namespace on Linux. That process mounts the namespace's
// proc file system, reaps orphans and otherwise sleeps. Only SIGKILL from outside stops it, and with it the whole namespace.
//
// It takes over while packages are being initialized, because initializing all packages of an application takes tens of milliseconds and
// several megabytes. Go initializes a package as soon as its imports are, in the order of import paths. So this package must import
// nothing that depends on syscall, which lets it run before package os and everything that imports that.
package pidinit
