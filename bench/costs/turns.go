package main

import "io"

// turnLength is the number of operations in a turn. Short turns expose both builds to the same changes of the machine's speed.
const turnLength = 125

// turns lets two processes work in alternation. The zero value is for a process that works alone.
type turns struct {
	from io.Reader
	to   io.Writer
}

// pass gives the turn to the other process, and waits for the next one.
func (t turns) pass() {
	if t.to != nil {
		t.yield()
		t.wait()
	}
}

// yield gives the turn to the other process. It sends white space, which a JSON decoder skips.
func (t turns) yield() {
	_, _ = t.to.Write([]byte{'\n'}) // if the other process has exited, its status tells why
}

// wait returns when it is this process's turn, or when the other has finished.
func (t turns) wait() { _, _ = t.from.Read(make([]byte, 1)) }
