package agent_test

import (
	"context"
	"net"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

// The agent joins at an address that is not in the API's certificate.
func TestManualsScriptCallsAHandler(t *testing.T) {
	testenv.Need(t, "curl", "curl", "--version")
	page, err := os.ReadFile("../docs/security.md")
	require.NoError(t, err)
	script := regexp.MustCompile("(?s)```sh\n(dir=.KEELSON_TOKEN_DIR.*?)```").FindSubmatch(page)
	require.NotNil(t, script)

	cfg := farmConfig()
	cfg.Listener, err = net.Listen("tcp", "127.0.0.2:0")
	require.NoError(t, err)
	cfg.Kinds[1] = jobs.Kind().With(kind.Strategy{Handlers: map[string]kind.Handler{
		"receipt": {Audience: "receipts", Post: describeCaller},
	}})
	plane, err := controlplane.New(cfg)
	require.NoError(t, err)
	background(t, plane.Run)

	outputs := make(chan string, 1)
	runner := agent.Runner[*job]{Kind: jobs, Run: func(ctx context.Context, run *task) error {
		var output strings.Builder
		cmd := exec.Command("sh", "-ec", string(script[1]))
		cmd.Env, cmd.Stdout, cmd.Stderr = []string{"PATH=" + os.Getenv("PATH")}, &output, &output
		err := run.RunCommand(ctx, cmd)
		outputs <- output.String()
		return err
	}}
	machine := machines.New()
	machine.Name = "a"
	joining := agent.Config{
		Servers: []string{"https://" + cfg.Listener.Addr().String()}, DataDir: t.TempDir(), MinFreeBytes: -1,
		Kind: machines.Kind(), Object: machine, Runners: []agent.AnyRunner{runner},
	}
	joining.CAHash, err = plane.CAHash(t.Context())
	require.NoError(t, err)
	joining.Token, err = plane.AgentToken(t.Context(), machines.Kind(), time.Hour)
	require.NoError(t, err)
	a, err := agent.Join(t.Context(), joining)
	require.NoError(t, err)
	background(t, func(ctx context.Context) error {
		defer a.Close()
		return a.Run(ctx)
	})
	_, err = client.For(plane.Client(), jobs).Create(t.Context(), newJob("j", jobSpec{Needs: agent.Needs{Tokens: []string{"receipts"}}}))
	require.NoError(t, err)
	require.Equal(t, fromJob+"2 pages", <-outputs)
}
