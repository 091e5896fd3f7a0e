package cgroupinfo

import (
	"context"
	"errors"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"
)

func TestOOMCounterReadsBothCgroupVersions(t *testing.T) {
	for file, membership := range map[string]string{
		"sys/fs/cgroup/memory/pod/abc/memory.oom_control":     "3:memory:/pod/abc\n0::/pod/abc\n",
		"sys/fs/cgroup/pod.slice/cri-abc.scope/memory.events": "0::/pod.slice/cri-abc.scope/init.scope\n",
	} {
		files := fstest.MapFS{"proc/7/cgroup": {Data: []byte(membership)}, file: {Data: []byte("oom_kill_disable 0\noom 9\noom_kill 2\n")}}
		failure := errors.New("the runtime restarts")
		info := func(context.Context) (map[string]string, error) {
			return map[string]string{"info": `{"pid": 7}`}, failure
		}
		c := OOMCounter{Files: files, ID: "abc", Info: info}
		require.Zero(t, c.Poll(t.Context()))
		failure = nil
		require.EqualValues(t, 2, c.Poll(t.Context()), file)
		require.Zero(t, c.Poll(t.Context()))
		files[file].Data = []byte("oom_kill 3\noom_group_kill 1\n")
		require.EqualValues(t, 1, c.Poll(t.Context()))
		delete(files, file)
		require.Zero(t, c.Finish(t.Context(), OOMReason), "the runtime remembers a kill that was counted")
		require.EqualValues(t, 3, c.Kills)

		other := OOMCounter{Files: files, ID: "other", Info: info}
		require.Zero(t, other.Poll(t.Context()))
		require.False(t, other.Countable())
		require.EqualValues(t, 1, other.Finish(t.Context(), OOMReason))
	}
}
