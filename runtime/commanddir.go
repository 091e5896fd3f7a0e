package runtime

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/keelson-dev/keelson/internal/files"
)

const (
	commandDirAnnotation = "runtime.keelson.dev/command-dir"
	commandDirPrefix     = "keelson-command-"
)

// commandDir holds a command's log and a lock file. RunCommand takes the lock before it creates the sandbox, and the directory is removed
// after the sandbox. So a free lock proves that a sandbox is abandoned. A missing one does not: its owner may have a private /tmp.
type commandDir struct {
	uid, path string
	unlock    func()
}

func newCommandDir(uid string) (*commandDir, error) {
	path, err := filepath.Abs(filepath.Join(os.TempDir(), commandDirPrefix+uid))
	if err != nil {
		return nil, err
	}
	if err := os.Mkdir(path, 0o700); err != nil {
		return nil, err
	}
	unlock, err := lockCommandDir(path, os.O_CREATE)
	if err != nil {
		return nil, errors.Join(err, files.RemoveAll(path))
	}
	return &commandDir{uid: uid, path: path, unlock: unlock}, nil
}

func lockCommandDir(path string, flag int) (unlock func(), err error) {
	f, err := os.OpenFile(filepath.Join(path, "lock"), os.O_RDWR|flag, 0o600)
	if err != nil {
		return nil, err
	}
	return files.Lock(f)
}

// claimCommandDir takes over a directory whose owner is certainly gone, or returns nil.
func claimCommandDir(uid, path string) *commandDir {
	if filepath.Base(path) != commandDirPrefix+uid {
		return nil
	}
	unlock, err := lockCommandDir(path, 0)
	if err != nil {
		return nil
	}
	unlockAgain, err := lockCommandDir(path, 0)
	if errors.Is(err, files.ErrLocked) {
		return &commandDir{uid: uid, path: path, unlock: unlock}
	}
	if err == nil { // the file system has no locks
		unlockAgain()
	}
	unlock()
	return nil
}

// remove removes the sandbox and the directory. If the sandbox stays, so does the directory, for removeAbandoned.
func (d *commandDir) remove(ctx context.Context, rt Runtime) error {
	err := removeSandbox(ctx, rt, d.uid)
	d.unlock()
	if err != nil {
		return err
	}
	return files.RemoveAll(d.path)
}

// removeAbandoned removes the sandboxes that earlier calls of RunCommand have left on a runtime.
func removeAbandoned(ctx context.Context, rt Runtime) error {
	sandboxes, err := rt.ListPodSandbox(ctx, nil)
	if err != nil {
		return fmt.Errorf("list the sandboxes: %w", err)
	}
	for _, s := range sandboxes {
		if ctx.Err() != nil {
			break
		}
		if dir := claimCommandDir(s.Labels[commandLabel], s.Annotations[commandDirAnnotation]); dir != nil {
			_ = dir.remove(ctx, rt) // must not fail an unrelated command, and the next one tries again
		}
	}
	return ctx.Err()
}
