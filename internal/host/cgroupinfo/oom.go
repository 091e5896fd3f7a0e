package cgroupinfo

import (
	"context"
	"io/fs"
	"path"
	"strconv"
	"strings"
	"time"
)

const (
	// OOMKillsKey is in the Info of a container's verbose status if its runtime counts the kills, as the process runtime does.
	OOMKillsKey = "oomKills"

	// UnenforcedAnnotation is in the status of a container whose limits the process runtime does not enforce. Its value is the cause.
	UnenforcedAnnotation = "runtime.keelson.dev/unenforced-limits"

	// OOMReason is the reason of a container's status, and of the events.
	OOMReason = "OOMKilled"

	// OOMInterval is how often the count of a running container is read.
	OOMInterval = 5 * time.Second
)

// OOMCounter counts the processes of one container that the kernel has killed for lack of memory. It is not safe for concurrent use.
type OOMCounter struct {
	Files fs.FS // the machine's root
	ID    string
	Info  func(context.Context) (map[string]string, error) // of the container's verbose status, which can be expensive

	// Kills never decreases. Set it to the value reported before a restart.
	Kills int64

	file      string // has the count, unless the runtime does
	uncounted bool
}

// Countable reports false once Poll has found that the container has no count.
func (c *OOMCounter) Countable() bool { return !c.uncounted }

// Poll updates Kills, and returns by how much it has grown. After a failure, the next call catches up.
func (c *OOMCounter) Poll(ctx context.Context) int64 {
	before := c.Kills
	c.Kills = max(c.Kills, c.read(ctx))
	return c.Kills - before
}

// Finish is Poll for a container that has exited. Most runtimes have removed its cgroup by then, so that its reason is all that shows a
// kill since the last Poll.
func (c *OOMCounter) Finish(ctx context.Context, reason string) int64 {
	added := c.Poll(ctx)
	if reason == OOMReason && c.Kills == 0 {
		c.Kills, added = 1, 1
	}
	return added
}

func (c *OOMCounter) read(ctx context.Context) int64 {
	if c.file == "" && !c.uncounted {
		info, err := c.Info(ctx)
		if err != nil {
			return 0
		}
		if kills, err := strconv.ParseInt(info[OOMKillsKey], 10, 64); err == nil {
			return kills
		}
		dirs := Dirs(c.Files, PID(info), c.ID)
		if dir, v1 := dirs["memory"]; v1 {
			c.file = path.Join(dir, "memory.oom_control")
		} else if dir, v2 := dirs[""]; v2 {
			c.file = path.Join(dir, "memory.events")
		}
		c.uncounted = c.file == ""
	}
	if c.uncounted {
		return 0
	}
	data, _ := fs.ReadFile(c.Files, c.file) // the file disappears with the container
	return ParseOOMKills(data)
}

// ParseOOMKills returns the count in memory.oom_control of cgroup v1 or memory.events of v2, or 0.
func ParseOOMKills(data []byte) int64 {
	for line := range strings.Lines(string(data)) {
		if text, ok := strings.CutPrefix(line, "oom_kill "); ok {
			kills, _ := strconv.ParseInt(strings.TrimSpace(text), 10, 64)
			return kills
		}
	}
	return 0
}
