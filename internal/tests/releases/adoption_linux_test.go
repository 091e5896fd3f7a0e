package releases_test

import (
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/tests/releases/testdata/app/api"
)

// containersAreAdopted upgrades the old agent and rolls it back. Each build starts a container, which the other adopts and sees exit.
func containersAreAdopted(c *mixedCluster) {
	machine := c.agents[oldBuild]
	for _, next := range []build{newBuild, oldBuild} {
		name := "from-" + string(machine.build)
		input := c.createCat(name)
		log := ""
		write := func(line string) {
			_, err := input.WriteString(line)
			require.NoError(c.t, err)
			log += line
		}
		before := await(c, api.Scripts, name, func(t require.TestingT, s *api.Script) { require.True(t, s.Status.Available(), "%+v", s.Status) })
		write("started\n")
		c.requireLog("script/"+name, log)

		machine.stop(c.t)
		write("without an agent\n")
		machine.start(c.t, next)
		write("adopted\n")
		c.requireLog("script/"+name, log)

		require.NoError(c.t, input.Close())
		after := await(c, api.Scripts, name, func(t require.TestingT, s *api.Script) { require.Equal(t, agent.Failed, s.Status.Phase) })
		require.EqualValues(c.t, 3, after.Status.ExitCode)
		require.EqualValues(c.t, 1, after.Status.Starts)
		require.Equal(c.t, before.Status.Fence, after.Status.Fence)
	}
}

// createCat creates a script on the old agent. It prints what is written to the returned file, and exits with 3 when that is closed.
func (c *mixedCluster) createCat(name string) *os.File {
	path := filepath.Join(c.t.TempDir(), "input")
	require.NoError(c.t, syscall.Mkfifo(path, 0o600))
	input, err := os.OpenFile(path, os.O_RDWR, 0) // which waits for no reader
	require.NoError(c.t, err)
	c.t.Cleanup(func() { _ = input.Close() }) // the caller may have closed it
	script := &api.Script{Spec: api.ScriptSpec{Agent: string(oldBuild), Text: fmt.Sprintf("cat %q; exit 3", path)}}
	script.Namespace, script.Name = c.namespace, name
	create(c, api.Scripts, script)
	return input
}
