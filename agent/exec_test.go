package agent_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/audit"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/controlplane"
)

type exitStatus int

func (e exitStatus) Error() string { return "exit status" }
func (e exitStatus) ExitCode() int { return int(e) }

// simulatedShell has a few commands. It sends to canceled when the command "wait" ends.
func simulatedShell(canceled chan<- struct{}) http.Handler {
	return agent.ExecHandler(func(ctx context.Context, e *agent.Exec) error {
		switch e.Command[0] {
		case "cat":
			_, err := io.Copy(e.Stdout, e.Stdin)
			return err
		case "who":
			call := agent.CallOf(e.Request)
			fmt.Fprintf(e.Stdout, "%s %s %s", e.Caller.Username, call.Resource, call.UID)
			fmt.Fprintf(e.Stderr, "%s %q", e.Request.URL.Path, e.Command[1:])
			<-time.After(70 * time.Second) // longer than a POST may take
			return fmt.Errorf("who: %w", exitStatus(3))
		case "size":
			size, err := e.NextSize(ctx)
			fmt.Fprint(e.Stdout, e.TTY, size)
			return err
		case "wait":
			<-ctx.Done()
			canceled <- struct{}{}
			return nil
		}
		return errors.New("no such command")
	})
}

func TestExec(t *testing.T) {
	for name, connect := range map[string]func(*site, authn.User) client.Client{
		"in process": func(s *site, u authn.User) client.Client { return s.cp.ClientFor(u) },
		"over HTTPS": func(s *site, u authn.User) client.Client { return s.remote(u) },
	} {
		t.Run(name, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { testExec(t, connect) }) })
	}
}

func testExec(t *testing.T, connect func(*site, authn.User) client.Client) {
	var audited auditLines
	s := newSite(t, 1, func(_ *site, _ int, cfg *controlplane.Config) {
		cfg.Audit = &audit.Config{Writer: &audited, InProcess: true}
	})
	ctx, canceled := t.Context(), make(chan struct{}, 1)
	a := s.joinFromNAT("a", simulatedShell(canceled))
	alice := client.For(connect(s, authn.User{Name: "alice", Groups: []string{"system:masters"}}), vms)
	run := func(streams client.Streams, command ...string) error {
		return alice.Exec(ctx, "default", "a", command, streams)
	}
	large := strings.Repeat("0123456789", 100_000)

	var stdout, stderr bytes.Buffer
	err := run(client.Streams{Stdin: strings.NewReader(large), Stdout: &stdout, Stderr: &stderr}, "who", "", "a b")
	require.Equal(t, &client.ExitError{Code: 3}, err)
	require.Equal(t, "alice vms.example.com "+string(s.vm("a").UID), stdout.String())
	require.Equal(t, `/exec/default/a ["" "a b"]`, stderr.String())
	pass(time.Second)
	require.Regexp(t, `vms/a/exec\?command=who.*"verb":"create".*"alice"`, audited.String())

	stdout.Reset()
	require.NoError(t, run(client.Streams{Stdin: strings.NewReader(large), Stdout: &stdout}, "cat"))
	require.True(t, large == stdout.String())
	require.NoError(t, run(client.Streams{}, "cat"))
	require.ErrorIs(t, run(client.Streams{Stdin: iotest.ErrReader(io.ErrNoProgress)}, "cat"), io.ErrNoProgress)
	require.ErrorContains(t, run(client.Streams{}, "dance"), "no such command")
	require.ErrorContains(t, run(client.Streams{}), "the command is empty")

	stdout.Reset()
	nextSize := func(ctx context.Context) (client.TerminalSize, error) {
		<-time.After(time.Second)
		return client.TerminalSize{Width: 80, Height: 24}, ctx.Err()
	}
	require.NoError(t, alice.ExecTTY(ctx, "default", "a", []string{"size"}, client.Streams{Stdout: &stdout}, nextSize))
	require.Equal(t, "true {80 24}", stdout.String())

	err = client.For(connect(s, authn.User{Name: "bob"}), vms).Exec(ctx, "default", "a", []string{"cat"}, client.Streams{})
	require.ErrorContains(t, err, `cannot create resource "vms/exec"`)
	_, err = alice.Stream(ctx, "default", "a", "exec", map[string][]string{"command": {"cat"}})
	require.ErrorContains(t, err, "exec needs a command and a two-way stream")

	s.joinFromNAT("plain", nil)
	text, err := alice.Post(ctx, "default", "plain", "exec", []byte("ls"))
	require.NoError(t, err)
	require.Equal(t, "plain: POST /exec/default/plain ls", string(text))
	require.ErrorContains(t, alice.Exec(ctx, "default", "plain", []string{"ls"}, client.Streams{}), "with agent.ExecHandler")

	brief, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	err = alice.Exec(brief, "default", "a", []string{"wait"}, client.Streams{Stdin: strings.NewReader(large)})
	require.ErrorIs(t, err, context.DeadlineExceeded)
	pass(15 * time.Second)
	require.Len(t, canceled, 1, "unread input does not hide that the client has left")
	<-canceled

	time.AfterFunc(3*time.Second, func() { _ = a.stop() })
	require.ErrorContains(t, run(client.Streams{}, "wait"), "the connection broke before the command exited")
	pass(5 * time.Second)
	require.Len(t, canceled, 1)
}

func TestExecRunsAProcess(t *testing.T) {
	if _, err := exec.LookPath("sh"); err != nil {
		t.Skip(err)
	}
	returned := make(chan error, 1)
	server := httptest.NewServer(agent.ExecHandler(func(_ context.Context, e *agent.Exec) error {
		err := e.Run(exec.Command("sh", "-c", e.Command[0]))
		returned <- err
		return err
	}))
	defer server.Close()
	c, err := https.New(https.Config{Server: server.URL})
	require.NoError(t, err)
	run := func(script string, streams client.Streams) error {
		return client.For(c, vms).Exec(t.Context(), "default", "a", []string{script}, streams)
	}
	open, keyboard := io.Pipe()
	defer func() { _ = keyboard.Close() }()

	var stdout, stderr bytes.Buffer
	streams := client.Streams{Stdin: io.MultiReader(strings.NewReader("out\n"), open), Stdout: &stdout, Stderr: &stderr}
	require.Equal(t, &client.ExitError{Code: 7}, run("read line; echo $line; echo err >&2; exit 7", streams))
	require.Equal(t, []string{"out\n", "err\n"}, []string{stdout.String(), stderr.String()})
	<-returned
	require.NoError(t, run("cat", client.Streams{}))
	<-returned

	stdout.Reset()
	sent := false
	size := func(context.Context) (client.TerminalSize, error) {
		if sent {
			return client.TerminalSize{}, io.EOF
		}
		sent = true
		return client.TerminalSize{Width: 100, Height: 30}, nil
	}
	script := []string{`test -t 0 || exit 1; until [ "$(stty size)" = "30 100" ]; do :; done; tr a-z A-Z >&2; exit 5`}
	streams = client.Streams{Stdin: strings.NewReader("typed\n"), Stdout: &stdout}
	err = client.For(c, vms).ExecTTY(t.Context(), "default", "a", script, streams, size)
	require.Equal(t, &client.ExitError{Code: 5}, err)
	require.Contains(t, stdout.String(), "TYPED\r\n")
	<-returned

	_, broken := io.Pipe()
	require.NoError(t, broken.Close())
	require.ErrorContains(t, run("echo started; read line", client.Streams{Stdin: open, Stdout: broken}), "write output")
	require.Error(t, <-returned, "the process is killed")
}
