package cli_test

import (
	"context"
	"io"
	"net"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/cli"
)

func TestPortForward(t *testing.T) {
	t.Parallel()
	withPort := func() cli.App {
		app := farm()
		app.Config.Agents[0].Runs[0] = agent.Units[*task]{Kind: tasks, Needs: func(*task) agent.Needs {
			return agent.Needs{Ports: []agent.Port{{Name: "shout"}}}
		}}
		app.Agent.Runners[0] = agent.Runner[*task]{Kind: tasks, Run: func(_ context.Context, t *agent.Task[*task]) error {
			l, err := t.Listen("shout")
			for err == nil {
				var conn net.Conn
				if conn, err = l.Accept(); err == nil {
					text, _ := io.ReadAll(conn)
					_, _ = io.WriteString(conn, strings.ToUpper(string(text)))
					_ = conn.Close()
				}
			}
			return err
		}}
		return app
	}
	server := start(t, withPort(), "", "server", "--listen", "127.0.0.1:0", "--data-dir", t.TempDir())
	admin := user{t, server.await(t, `kubectl --kubeconfig (\S+) get boxes\n`)}
	admin.apply("{apiVersion: farm.example.com/v1, kind: Task, metadata: {name: shop, namespace: default}, spec: {cpus: 1}}")
	admin.run("port-forward absent shout").fails(t, 1, "not found")
	admin.run("port-forward shop 8080").fails(t, 1, `Task shop has no TCP port "8080": it has ["shout"]`)
	admin.run("port-forward shop shout:8080").fails(t, 2, "such as 8080:http")
	admin.run("port-forward shop shout --address everywhere").fails(t, 2, "want an IP address")
	admin.run("port-forward box/a shout").fails(t, 2, "box/a is an agent: name one of the units that it runs")
	admin.newUser("bob").run("port-forward shop shout").fails(t, 1, `cannot create resource "tasks/keelson-dial"`)

	forward := admin.run("port-forward task/shop :shout --address localhost")
	require.Eventually(t, func() bool { return forward.stdout.String() != "" }, patience, 5*time.Millisecond)
	address := regexp.MustCompile(`^Forwarding from (127\.0\.0\.1:\d+) -> shout\n$`).FindStringSubmatch(forward.stdout.String())[1]
	ask := func(text string) (string, error) {
		conn, err := net.Dial("tcp", address)
		if err != nil {
			return "", err
		}
		defer func() { _ = conn.Close() }()
		if _, err := io.WriteString(conn, text); err != nil {
			return "", err
		}
		if err := conn.(*net.TCPConn).CloseWrite(); err != nil {
			return "", err
		}
		response, err := io.ReadAll(conn)
		return string(response), err
	}
	_, err := ask("early")
	require.Error(t, err)
	forward.await(t, "-> shout: cannot dial Task shop: the unit is Waiting")

	flags := "agent --name a --port-range 21000-21999 --advertise-ip 127.0.0.1 --data-dir " + t.TempDir() + " "
	start(t, withPort(), "", strings.Fields(flags+admin.do("token create agent"))...)
	admin.until("get task shop -o jsonpath={.status.keelson.addresses.shout}", "127.0.0.1:21")
	large := strings.Repeat("word ", 200_000)
	response, err := ask(large)
	require.NoError(t, err)
	require.Equal(t, strings.ToUpper(large), response)

	if l, err := net.Listen("tcp", "[::1]:0"); err == nil && l.Close() == nil && !strings.Contains(forward.stderr.String(), "in use") {
		address = strings.Replace(address, "127.0.0.1", "[::1]", 1)
		response, err = ask("six")
		require.NoError(t, err)
		require.Equal(t, "SIX", response)
	}

	open, err := net.Dial("tcp", address)
	require.NoError(t, err)
	forward.stop().succeeds(t)
	_, err = io.ReadAll(open)
	require.Error(t, err)
	require.NoError(t, open.Close())
}
