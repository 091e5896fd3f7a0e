package client

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/url"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/duplex"
)

// TerminalSize is the size of a terminal, in characters.
type TerminalSize struct{ Width, Height uint16 }

// Exec runs a command on the agent of a unit in controlplane.Agents.Runs, or with "exec" in Subresources. It needs the verb create on
// that subresource, and has no time limit but ctx. For pods, use [Streamer].
//
// It returns when the command has exited and its output is written. A non-zero exit code is an [*ExitError], and a broken connection is
// another error. Exec does not wait for a pending Read of streams.Stdin, and discards its result.
func (t Typed[T]) Exec(ctx context.Context, namespace, name string, command []string, streams Streams) error {
	return coreOf(t).exec(ctx, namespace, name, command, false, streams, nil)
}

// ExecTTY is like Exec, but asks the agent for a terminal. Unless nextSize is nil, it is called until it returns an error. It should
// return the terminal's size at once the first time, and then wait for a change or for its context to be canceled.
func (t Typed[T]) ExecTTY(ctx context.Context, namespace, name string, command []string, streams Streams,
	nextSize func(context.Context) (TerminalSize, error),
) error {
	return coreOf(t).exec(ctx, namespace, name, command, true, streams, nextSize)
}

func (u untyped) exec(ctx context.Context, namespace, name string, command []string, tty bool, streams Streams,
	nextSize func(context.Context) (TerminalSize, error),
) error {
	switch k := u.kind; {
	case k.Is(kind.Pod.Kind()):
		return errors.New("exec in a pod: use the client's own Exec method: see client.Streamer")
	case len(command) == 0:
		return fmt.Errorf("exec in %s %s: the command is empty, want a program and its arguments", k.Name, name)
	}
	query := url.Values{"command": command}
	if tty {
		query.Set("tty", "true")
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	input, frames := io.Pipe()
	defer func() { _ = frames.Close() }()
	output, err := u.call(ctx, Create, namespace, name, "exec", kind.Call{Query: query, Input: input})
	if err != nil {
		return err
	}
	defer func() { _ = output.Close() }()
	sender := duplex.NewSender(frames)
	go func() {
		if err := sendStdin(sender, streams.Stdin); err != nil { // the command must not mistake partial input for all of it
			cancel(fmt.Errorf("exec: read stdin: %w", err))
		}
	}()
	if nextSize != nil {
		go sendSizes(ctx, sender, nextSize)
	}
	return receiveOutput(ctx, output, streams)
}

func sendStdin(sender *duplex.Sender, stdin io.Reader) error {
	if stdin != nil {
		if _, err := io.Copy(sender.Writer(duplex.Stdin), stdin); err != nil {
			return err
		}
	}
	return sender.Send(duplex.Stdin, nil)
}

func sendSizes(ctx context.Context, sender *duplex.Sender, next func(context.Context) (TerminalSize, error)) {
	for {
		size, err := next(ctx)
		if err != nil || sender.SendJSON(duplex.Resize, size) != nil {
			return
		}
	}
}

// receiveOutput copies a command's output, and returns its result.
func receiveOutput(ctx context.Context, from io.Reader, streams Streams) error {
	for {
		channel, data, err := duplex.ReadFrame(from)
		switch {
		case err != nil:
			return cmp.Or(context.Cause(ctx), fmt.Errorf("exec: the connection broke before the command exited: %w", err))
		case channel == duplex.Exit:
			return exitError(data)
		case channel == duplex.Stdout && streams.Stdout != nil:
			_, err = streams.Stdout.Write(data)
		case channel == duplex.Stderr && streams.Stderr != nil:
			_, err = streams.Stderr.Write(data)
		}
		if err != nil {
			return fmt.Errorf("exec: write output: %w", err)
		}
	}
}

func exitError(frame []byte) error {
	var result duplex.Result
	switch err := json.Unmarshal(frame, &result); {
	case err != nil:
		return fmt.Errorf("exec: read the exit code: %w", err)
	case result.Error != "":
		return errors.New(result.Error)
	case result.Code != 0:
		return &ExitError{Code: result.Code}
	}
	return nil
}
