// Package spdyclient is a SPDY/3.1 client for node agents and container runtimes. A request becomes a connection with a few streams, which
// are connected to readers and writers until the server closes them. [Command] opens the streams of a command, and [Join] opens arbitrary
// streams.
//
//	outcome, err := spdyclient.Command(http.DefaultClient, req, spdyclient.Ends{Stdin: archive, Stdout: os.Stdout})
//
// The connection is closed when these functions return, or when the request's context is canceled. Writers are used until then, by one
// goroutine. A blocked reader cannot be interrupted: a goroutine for each waits for its next byte or error, and then exits.
//
// There is no flow control, since no such server supports it: a slow writer holds up all streams of its connection.
package spdyclient
