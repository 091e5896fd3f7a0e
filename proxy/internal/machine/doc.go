// Package machine prepares and checks the machine for the kernel dataplanes: it tunes connection tracking, and warns if
// IP forwarding is off.
package machine
