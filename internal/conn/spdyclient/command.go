package spdyclient

import (
	"errors"
	"io"
	"net/http"
)

// protocolCommand has a stream for each standard stream of a command, and one for its outcome. All servers have supported it since
// Kubernetes 1.4.
const protocolCommand = "v4.channel.k8s.io"

// Ends are the standard streams of a command. Nil streams are not connected, and the request must ask for the same streams.
type Ends struct {
	Stdin  io.Reader
	Stdout io.Writer
	Stderr io.Writer // not connected if there is a terminal
	TTY    bool
	Sizes  io.Reader // terminal sizes, as JSON objects with Width and Height; nil means that the size never changes
}

// Command connects a command's streams to the server's until the command has exited and its output has been written. It returns the
// command's outcome: a metav1.Status in JSON.
func Command(hc *http.Client, req *http.Request, e Ends) ([]byte, error) {
	var outcome text
	streams := []Stream{{Type: "error", To: &outcome}}
	if e.Stdin != nil {
		streams = append(streams, Stream{Type: "stdin", From: e.Stdin})
	}
	if e.Stdout != nil {
		streams = append(streams, Stream{Type: "stdout", To: e.Stdout})
	}
	if e.Stderr != nil && !e.TTY {
		streams = append(streams, Stream{Type: "stderr", To: e.Stderr})
	}
	if e.TTY {
		streams = append(streams, Stream{Type: "resize", From: e.Sizes})
	}
	err := Join(hc, req, protocolCommand, streams...)
	switch {
	case errors.Is(err, ErrOutput):
		return nil, err
	case len(outcome) > 0:
		return outcome, nil // however the connection ended: servers send the outcome after all output
	case err == nil:
		err = errors.New("the server closed the connection before the command exited")
	}
	return nil, err
}

// text keeps the beginning of the data that is written to it.
type text []byte

const maxText = 64 << 10

func (t *text) Write(p []byte) (int, error) {
	*t = append(*t, p[:min(len(p), maxText-len(*t))]...)
	return len(p), nil
}
