package process

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// errNoAnswer means that a supervisor holds its lock but cannot be reached.
var errNoAnswer = errors.New("the supervisor is running but does not answer")

// recover adopts the sandboxes in Root/pods. Their files are not synced, so a power cut may have left them empty or missing.
// A sandbox that cannot be adopted is discarded and the kubelet creates another; it never keeps the runtime from starting.
func (r *Runtime) recover() error {
	entries, err := os.ReadDir(filepath.Join(r.config.Root, "pods"))
	if err != nil {
		return err
	}
	var recovering sync.WaitGroup
	for _, entry := range entries {
		recovering.Go(func() {
			dir := filepath.Join(r.config.Root, "pods", entry.Name())
			err := r.adopt(dir)
			if err == nil {
				return
			}
			if !errors.Is(err, fs.ErrNotExist) { // without a record, the sandbox was never reported to anyone
				r.log.Warn("discarding a sandbox that cannot be recovered", zap.String("directory", dir), zap.Error(err))
			}
			if err := r.discard(dir); err != nil {
				r.log.Error("failed to discard a sandbox", zap.String("directory", dir), zap.Error(err))
			}
		})
	}
	recovering.Wait()
	return nil
}

// adopt makes the sandbox in dir known to the runtime, whether or not its supervisor is running.
func (r *Runtime) adopt(dir string) error {
	record, err := readRecord(dir)
	if err != nil {
		return err
	}
	s, err := newSandbox(dir, record)
	if err != nil {
		return err
	}
	l, state, err := locate(dir)
	silent := errors.Is(err, errNoAnswer)
	if silent {
		r.log.Warn("still trying to connect to a supervisor", zap.String("sandbox", s.id), zap.Error(err))
	} else if err != nil {
		return err
	}
	if l == nil {
		if state, err = readState(dir); err != nil {
			r.log.Warn("ignoring the unreadable state of a sandbox", zap.String("sandbox", s.id), zap.Error(err))
			state = s.state
		}
		s.state = state
	}
	r.sharing.adopt(state.Shared)
	r.mu.Lock()
	r.sandboxes[s.id] = s
	r.names[sandboxName(s.config.Metadata)] = s.id
	r.mu.Unlock()
	if !record.HostNetwork && addressPerPod {
		r.addresses.Claim(s.addr)
	}
	if l != nil || silent {
		r.follow(s, l, state)
	} else {
		r.bury(s)
	}
	return nil
}

// locate connects to the supervisor of the sandbox in dir. The link is nil if there is none.
func locate(dir string) (*link, *podState, error) {
	ctx, cancel := context.WithTimeout(context.Background(), connectTimeout)
	defer cancel()
	for {
		if running, err := supervised(dir); err != nil || !running {
			return nil, nil, err
		}
		l, state, err := connect(ctx, dir)
		if err == nil {
			return l, state, nil
		}
		if !rungroup.Sleep(ctx, pollTime) {
			return nil, nil, fmt.Errorf("%w: %w", errNoAnswer, err)
		}
	}
}

// supervised reports whether a supervisor process holds the lock of dir.
func supervised(dir string) (bool, error) {
	lock, free, err := lockDir(dir)
	if err != nil {
		if _, missing := os.Lstat(filepath.Join(dir, lockFile)); missing != nil {
			return false, nil // no one holds a lock that cannot even be created, as on a full disk
		}
		return false, err
	}
	if free {
		return false, lock.Close()
	}
	return true, nil
}

// discard kills all processes of the sandbox in dir, so that its pod does not run twice, and removes the directory.
func (r *Runtime) discard(dir string) error {
	l, state, err := locate(dir)
	silent := errors.Is(err, errNoAnswer)
	if err != nil && !silent {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), r.config.StopGrace+connectTimeout)
	defer cancel()
	if l != nil {
		var reading sync.WaitGroup
		reading.Go(func() { l.read(func(*podState) {}) })
		_, _ = l.call(ctx, request{Op: opEnd}) // whatever it responds, it is killed next
		l.conn.close()
		reading.Wait()
	} else if state, err = readState(dir); err != nil {
		state = &podState{}
	}
	if l != nil || silent { // otherwise the recorded supervisor may be this very process
		killLeftover(state.Supervisor)
		collectEnded(state.Supervisor)
	}
	for _, c := range state.Containers {
		killLeftover(c.Init)
		killLeftover(c.Process)
	}
	if err := r.removeCgroups(state); err != nil {
		return err
	}
	for {
		if running, err := supervised(dir); err != nil {
			return err
		} else if !running {
			return files.RemoveAll(dir)
		}
		if !rungroup.Sleep(ctx, pollTime) {
			return errNoAnswer
		}
	}
}
