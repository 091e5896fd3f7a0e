// Package testport reserves TCP ports for tests that can neither pass an open listener nor listen on port 0 and read it back.
//
// On Linux, a reservation is a socket that is bound and does not listen. The kernel assigns its port to no other socket, and refuses
// connections to it. A server with SO_REUSEADDR, which net.Listen sets, can listen there any number of times, from any process.
//
// The UDP port with the same number is free at first, but is not reserved. On other systems, that is also true of the TCP port.
package testport
