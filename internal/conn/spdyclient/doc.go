// Package spdyclient speaks SPDY/3.1 as a client of node agents and container runtimes: a request becomes a connection with a few streams, which are
// joined with readers and writers until the server has ended them. [Command] has the streams of a command, [Join] any.
//
//	outcome, err := spdyclient.Command(http.DefaultClient, req, spdyclient.Ends{Stdin: archive, Stdout: os.Stdout})
//
// The connection is closed when they return, and ends with the request's context. Writers are used until then, by one goroutine. A reader that does not
// return can't be interrupted: one goroutine for each waits for its next byte or error, and leaves it.
//
// There is no flow control, which no such server has: a writer that is slow holds up all streams of its connection.
package spdyclient
