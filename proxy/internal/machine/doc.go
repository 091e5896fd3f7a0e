// Package machine prepares and checks the machine for the kernel dataplanes: it tunes connection tracking, and warns if
// IP forwarding is off. It also checks that the kernel can serve the rules of a table.
package machine
