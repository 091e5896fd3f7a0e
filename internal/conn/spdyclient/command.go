package spdyclient

import (
	"errors"
	"io"
	"net/http"
)

// protocolCommand has a stream for each end of a command, and one for its outcome. All servers know it since Kubernetes 1.4.
const protocolCommand = "v4.channel.k8s.io"

// Ends are those of a command. Nil ones are not connected, and the request must ask for the same.
type Ends struct {
	Stdin  io.Reader
	Stdout io.Writer
	Stderr io.Writer // not connected with a terminal
	TTY    bool
	Sizes  io.Reader // of the terminal, each an object of JSON with Width and Height; nil means that they never change
}

// Command joins a command's ends with the server's until it has ended and its output has been written. The answer is its outcome: a metav1.Status in JSON.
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
		return outcome, nil // however the connection ended: servers say it after all output
	case err == nil:
		err = errors.New("the server closed the connection before the command exited")
	}
	return nil, err
}

// text is the beginning of what is written to it.
type text []byte

const maxText = 64 << 10

func (t *text) Write(p []byte) (int, error) {
	*t = append(*t, p[:min(len(p), maxText-len(*t))]...)
	return len(p), nil
}
