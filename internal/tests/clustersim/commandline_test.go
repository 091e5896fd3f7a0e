package clustersim_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http/httptrace"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/cli"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
)

const operatorHost = "10.0.6.1"

type dialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

var errNoMember = errors.New("the operator reaches no member that is ready")

// newCommands returns the application's command line.
func (f *fleet) newCommands() cli.Commands {
	return cli.New(cli.App{Name: "app", Config: &controlplane.Config{Kinds: fleetKinds(), Agents: f.agentPools(nil)}})
}

// execute runs a command line in a process, and returns its output.
func execute(ctx context.Context, commands cli.Commands, dial dialFunc, args ...string) ([]byte, error) {
	var out bytes.Buffer
	root := commands.Root
	root.SilenceErrors, root.SilenceUsage = true, true
	root.SetOut(&out)
	root.SetErr(io.Discard)
	root.SetArgs(args)
	cli.Finalize(root)
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{ConnectStart: func(_, address string) { // net.Dialer calls it first
		panic("a command was about to dial " + address + " on the real network: use adminapi.DialOf")
	}})
	err := root.ExecuteContext(adminapi.WithDial(ctx, dial))
	return out.Bytes(), err
}

// requireSimulatedDials checks that both transports of the command line use the dial function that they are given. A transport that did not
// would connect to the simulated addresses on the real network.
func requireSimulatedDials(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer l.Close()
	path := filepath.Join(t.TempDir(), "kubeconfig")
	require.NoError(t, https.Kubeconfig{Server: "https://" + l.Addr().String()}.Write(path))
	dial := func(context.Context, string, string) (net.Conn, error) { return nil, errInjected }
	list := func(ctx context.Context, c client.Client, _ string, _ []string) error {
		_, err := client.For(c, daemons).List(ctx)
		return err
	}
	for _, name := range []string{"status", "list"} {
		commands := cli.New(cli.App{Name: "app"})
		commands.Root.AddCommand(commands.WithClient(&cobra.Command{Use: "list"}, list))
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		_, err := execute(ctx, commands, dial, name, "--kubeconfig", path)
		cancel()
		require.ErrorContains(t, err, errInjected.Error(), name)
	}
}

// administer runs a command with the kubeconfig that a member writes for the administrator. The members take turns.
func (s *service) administer(ctx context.Context, args ...string) ([]byte, error) {
	turn := int(s.commandsRun.Add(1)) + int(s.seed/2%3)
	path := filepath.Join(s.dir, fmt.Sprint("kubeconfig-", turn))
	for i := range s.servers {
		if s.writeKubeconfig(ctx, &s.servers[(turn+i)%len(s.servers)], path) {
			out, err := execute(ctx, s.newCommands(), s.net.attach(operatorHost).dial, append(args, "--kubeconfig", path)...)
			s.must("remove a kubeconfig", os.Remove(path))
			return out, err
		}
	}
	return nil, errNoMember
}

// writeKubeconfig reports false if the operator cannot use the member.
func (s *service) writeKubeconfig(ctx context.Context, m *server, path string) bool {
	proc := m.running.Load()
	if proc == nil || !s.net.passes(operatorHost, m.host) {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	k, err := proc.plane.Kubeconfig(ctx)
	return err == nil && s.must("write a kubeconfig", k.Write(path))
}

// shownProblem is one problem that the product reports.
type shownProblem struct {
	Message string `json:"message"`
	Warning bool   `json:"warning"` // it is not a failure
}

// listProblems returns the problems that an operator is shown. It is the only function that knows where they come from.
func (s *service) listProblems(ctx context.Context) ([]shownProblem, error) {
	out, err := s.administer(ctx, "status", "--output", "json")
	_, failed := errors.AsType[*client.ExitError](err)
	if err != nil && !failed {
		return nil, err
	}
	var result struct {
		Problems []shownProblem `json:"problems"`
	}
	if err := json.Unmarshal(out, &result); err != nil {
		return nil, fmt.Errorf("decode the output of status: %w", err)
	}
	for i := range result.Problems {
		if !failed { // scripts rely on the exit code
			result.Problems[i].Warning = true
		}
	}
	return result.Problems, nil
}
