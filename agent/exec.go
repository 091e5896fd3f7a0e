package agent

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os/exec"
	"sync"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/conn/duplex"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/proctree"
)

// execKeepAlive is the interval of the frames that keep a quiet command's connection open. They also reveal that the client has left
// while unread input hides the end of the stream.
const execKeepAlive = 5 * time.Second

// Exec is a client's request to run a command for a unit. It is valid until the function given to [ExecHandler] returns.
type Exec struct {
	Command []string // the program and its arguments; never empty

	// Stdin, Stdout and Stderr are the client's, and never nil. Writes wait for a slow client. To connect a process, use [Exec.Run].
	Stdin          io.Reader
	Stdout, Stderr io.Writer

	// TTY reports whether the client asks for a terminal. [Exec.Run] then allocates one, which Windows does not support.
	TTY bool

	Caller  authenticationv1.UserInfo
	Request *http.Request // for its path, which names the unit, and for CallOf

	sizes    chan client.TerminalSize // holds the latest unread size
	lifetime context.Context          // of a process; also canceled with the unit, when the client may still be reading

	processes *proctree.Tree
}

// ExecHandler returns a handler for /exec/NAMESPACE/NAME that serves the Exec and ExecTTY methods of client.Typed. It rejects plain
// GET and POST requests, which have no Upgrade header.
//
// The context of run is canceled when the client disconnects or the agent stops. If run returns nil, the exit code is 0. An error with
// a method ExitCode() int, such as an *exec.ExitError, gives the exit code if that is positive. For any other error, the client gets the
// text.
func ExecHandler(run func(ctx context.Context, e *Exec) error) http.Handler {
	host := proctree.NewHost("")
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		query := r.URL.Query()
		if !isExec(r) || !query.Has("command") {
			http.Error(w, "exec needs a command and a two-way stream: use the Exec method of client.For", http.StatusBadRequest)
			return
		}
		conn, err := duplex.Accept(w)
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		e := &Exec{
			Command: query["command"], TTY: query.Get("tty") == "true", Caller: CallOf(r).User, Request: r,
			sizes: make(chan client.TerminalSize, 1), processes: host.NewTree(proctree.Config{}),
		}
		e.serve(conn, run)
	})
}

// isExec distinguishes the requests of client.Typed.Exec from plain requests to the same subresource.
func isExec(r *http.Request) bool { return duplex.Requested(r) }

// NextSize waits until the client reports the size of its terminal, and returns the latest. It fails only when ctx is canceled.
func (e *Exec) NextSize(ctx context.Context) (client.TerminalSize, error) {
	select {
	case size := <-e.sizes:
		return size, nil
	case <-ctx.Done():
		return client.TerminalSize{}, ctx.Err()
	}
}

// Run connects cmd to the client's streams, and returns when it has exited and its output is sent. Unlike cmd.Run, it waits neither for
// the client to close stdin, nor for background processes. The Stdin, Stdout and Stderr of cmd must be nil. A nil Env means [Environ].
//
// Under Runner.Exec, the processes belong to the unit, like those of [Task.RunCommand]. They get SIGTERM and the grace period when the
// client disconnects or the unit stops, and those in the background keep running until the unit stops. Under [ExecHandler], the command's
// session and descendants are killed at once when the client disconnects or the agent stops.
func (e *Exec) Run(cmd *exec.Cmd) error {
	if e.TTY {
		return e.runOnTerminal(cmd)
	}
	if cmd.Stdin != nil || cmd.Stdout != nil || cmd.Stderr != nil {
		return errors.New("agent: Exec.Run: the Stdin, Stdout and Stderr of the command must be nil")
	}
	stdout, flushStdout, err := pipeTo(e.Stdout, io.Discard, e.processes) // a writer fails only if the client has left
	if err != nil {
		return err
	}
	defer flushStdout()
	stderr, flushStderr, err := pipeTo(e.Stderr, io.Discard, e.processes)
	if err != nil {
		return err
	}
	defer flushStderr()
	cmd.Stdout, cmd.Stderr = stdout, stderr
	return e.processes.Run(e.lifetime, cmd, proctree.Options{Start: e.startWithInput, KeepGroup: true})
}

func (e *Exec) startWithInput(cmd *exec.Cmd) error {
	stdin, err := cmd.StdinPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	go func() {
		if _, err := io.Copy(stdin, e.Stdin); err == nil { // input that was cut off must not look complete
			_ = stdin.Close()
		}
	}()
	return nil
}

func (e *Exec) serve(conn net.Conn, run func(context.Context, *Exec) error) {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(e.Request.Context())
	defer cancel()
	defer duplex.CloseOnCancel(ctx, conn)()
	sender := duplex.NewSender(conn)
	stdin, input := io.Pipe()
	context.AfterFunc(ctx, func() { input.CloseWithError(ctx.Err()) })
	e.Request, e.lifetime = e.Request.WithContext(ctx), ctx
	e.Stdin, e.Stdout, e.Stderr = stdin, sender.Writer(duplex.Stdout), sender.Writer(duplex.Stderr)
	wg.Go(func() {
		defer cancel()
		e.receive(conn, input)
	})
	wg.Go(func() {
		for rungroup.Sleep(ctx, execKeepAlive) {
			if sender.Send(duplex.KeepAlive, nil) != nil {
				cancel()
			}
		}
	})
	err := run(ctx, e)
	_ = stdin.Close()
	if ctx.Err() == nil && sender.SendJSON(duplex.Exit, execResult(err)) == nil {
		<-ctx.Done() // The client closes first. Closing a socket that has unread input would discard the output in flight.
	}
}

// receive handles the client's frames until the stream ends.
func (e *Exec) receive(conn net.Conn, stdin io.WriteCloser) {
	for {
		channel, data, err := duplex.ReadFrame(conn)
		switch {
		case err != nil:
			return
		case channel == duplex.Stdin && len(data) == 0:
			_ = stdin.Close()
		case channel == duplex.Stdin:
			_, _ = stdin.Write(data) // fails once the command has exited
		case channel == duplex.Resize:
			var size client.TerminalSize
			if json.Unmarshal(data, &size) != nil {
				return
			}
			select {
			case <-e.sizes:
			default:
			}
			e.sizes <- size
		}
	}
}

func execResult(err error) duplex.Result {
	var exited interface{ ExitCode() int }
	switch {
	case err == nil:
		return duplex.Result{}
	case errors.As(err, &exited) && exited.ExitCode() > 0:
		return duplex.Result{Code: exited.ExitCode()}
	}
	return duplex.Result{Error: fmt.Sprintf("the command failed on the agent: %.4096s", err)} // it must fit in a frame
}
