package main

import (
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

// TestMachines joins as the binary advises.
func TestMachines(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	server := m.start("--machines")
	require.Contains(t, server.out.String(), `"orchestrator token create node"`)
	p := m.run("token", "create", "node", "--kubeconfig", m.kubeconfig)
	require.NoError(t, p.wait())
	line := regexp.MustCompile(`--join (\S+) --ca-hash (\S+) --token (\S+)\n`).FindStringSubmatch(p.out.String())
	require.NotNil(t, line, p.out.String())
	node, err := keelson.Join(t.Context(), keelson.JoinConfig{
		Servers: strings.Split(line[1], ","), CAHash: line[2], Token: line[3], DataDir: t.TempDir(),
		Node: keelson.NodeConfig{Name: "rack-1", Runtime: runtimetest.New(runtimetest.Config{})},
	})
	require.NoError(t, err)
	require.NoError(t, node.Close())
	require.NoError(t, server.signal(syscall.SIGTERM))
}
