package agent

import (
	"cmp"
	"context"
	"os/exec"
	"slices"

	"github.com/keelson-dev/keelson/internal/host/childenv"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/proctree"
)

// Environ returns the variables that a unit's processes get from the agent by default: PATH, HOME, USER, LANG, TZ and TMPDIR, and on
// Windows those that describe the system and its directories, such as SystemRoot and TEMP. To add one, set cmd.Env to
// append(agent.Environ(), "KEY=value"). With os.Environ or cmd.Environ instead, the unit gets all of the agent's, including credentials.
func Environ() []string { return childenv.Inherited() }

// RunCommand runs a process, by default in Dir and with its output in Log. Create cmd with exec.Command, without a context. A nil
// cmd.Env means [Environ], not the agent's whole environment.
//
// The process and all its descendants belong to the unit. They are stopped with SIGTERM, and SIGKILL after the grace period:
//
//   - When the process exits, the rest of its process group is stopped. When ctx is canceled, its session and its descendants are.
//     RunCommand waits for them.
//   - All others, such as daemons, are stopped when Runner.Run returns or its context is canceled. The unit has stopped when
//     they have exited.
//   - A command whose ctx outlives that of Runner.Run gets no SIGTERM meanwhile, but is killed at the end of the unit's grace period.
//   - If the agent's process dies, those of an Exclusive unit are killed at once by keelson-watchdog, which is the agent's binary in a
//     second process. Of another unit, Linux kills the first process, and the rest lose their output until the next Agent.Run with the
//     same DataDir stops them.
//
// The process gets a session of its own, unless cmd.SysProcAttr asks for a process group, and an environment variable whose name begins
// with _KEELSON_UNIT_. Where the agent cannot create a cgroup, a daemon that drops both can escape.
//
// A daemon also hides that variable by changing its user or setting its title, and macOS hides it for Apple's own binaries, such as
// /bin/sh. With a cgroup, a daemon escapes only if it also moves itself to another one. A process that survives SIGKILL blocks its unit,
// and is named in the event ProcessSurvived.
//
// On Windows, the process gets a job object, which no descendant can leave, and a process group, which Ctrl-C does not reach. All
// descendants count as daemons, and all are killed if the agent's process dies. CTRL_BREAK_EVENT takes the place of SIGTERM. Processes
// that share no console with the agent, as under a service, cannot receive it and are killed at once. Nor does it reach a descendant that
// has a process group of its own.
//
// With Needs.Tokens, the process finds TokenDir at $KEELSON_TOKEN_DIR. For a user other than the agent's, that works only on Linux, through
// a file descriptor after cmd.ExtraFiles, which must stay open.
//
// RunCommand returns after all of the process's output has been written, however slow cmd.Stdout and cmd.Stderr are. It does not wait for
// a daemon that has inherited them. Such a daemon can keep writing to Log, but not to other writers.
func (t *Task[U]) RunCommand(ctx context.Context, cmd *exec.Cmd) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	cmd.Dir = cmp.Or(cmd.Dir, t.Dir)
	if t.TokenDir != "" {
		path, release, err := shareDir(cmd, t.TokenDir)
		if err != nil {
			return err
		}
		defer release()
		if cmd.Env == nil {
			cmd.Env = Environ()
		}
		cmd.Env = append(slices.Clip(cmd.Env), agentapi.TokenDirVariable+"="+path)
	}
	if cmd.Stdout == nil || cmd.Stderr == nil {
		log, flush, err := pipeTo(t.Log, t.Log, t.attempt.processes)
		if err != nil {
			return err
		}
		defer flush()
		if cmd.Stdout == nil {
			cmd.Stdout = log
		}
		if cmd.Stderr == nil {
			cmd.Stderr = log
		}
	}
	outputs := newOutputs()
	err := outputs.redirect(cmd)
	if err == nil {
		err = t.attempt.processes.Run(ctx, cmd, proctree.Options{})
	}
	return cmp.Or(err, outputs.finish())
}
