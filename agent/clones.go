package agent

import (
	"context"
	"crypto/rand"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"go.uber.org/zap"
	coordinationv1 "k8s.io/api/coordination/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
)

// Copies of one DataDir detect each other through their Lease. The control plane asks an agent to write its Lease again when the Lease has
// changed, so the earlier process overwrites the later one's write within a heartbeat interval, and the later process notices within
// another. A process that finds another's start in a unit's status checks the Lease immediately.

// ErrCloned is returned by [Agent.Run] when a process that started earlier runs with a copy of its DataDir, as on a cloned machine. The
// units stay with that process.
var ErrCloned = errors.New("another machine runs this agent with a copy of its data directory: " +
	"stop one of them, or join this one with a token, a name and a new data directory of its own")

// errContested means that the process that has started a unit may still be running it.
var errContested = errors.New("another process has started the unit")

const (
	// clonedFile in DataDir means that the last run returned ErrCloned.
	clonedFile = "cloned"

	// contestDelay is how long an earlier process has to show that it still runs a unit.
	contestDelay = time.Second
)

// checkWriter returns ErrCloned if this process must yield to the last writer of its Lease.
func (h *heartbeat) checkWriter(lease *coordinationv1.Lease) error {
	switch last := agentapi.WriterOf(lease); {
	case h.writer == 0:
	case last.Outranks(h.writer) && inUse(lease):
		h.shutdown.escalate(yielding)
		return ErrCloned
	case last.Number > h.writer:
		h.overwritten = true
	}
	return nil
}

// markAsClone keeps this process from reporting units, and the next one from starting them.
func (h *heartbeat) markAsClone() {
	h.shutdown.escalate(yielding)
	if err := files.ReplacePath(filepath.Join(h.cfg.DataDir, clonedFile), nil, 0o600); err != nil {
		h.cfg.Logger.Warn("cannot record that the agent is a clone; a restart may briefly run units twice", zap.Error(err))
	}
}

// reportClone warns about a later process, once this process has reclaimed its Lease and the status of its object.
func (h *heartbeat) reportClone(stored kind.Instance) {
	h.overwritten = false
	h.cfg.Logger.Warn("another machine has started this agent with a copy of its data directory; that copy exits")
	h.warn(h.kind, stored, "AgentCloned",
		"Another machine has started this agent with a copy of its data directory, and exits. Give each its own name and directory")
}

func inUse(lease *coordinationv1.Lease) bool {
	return lease.Spec.RenewTime != nil && !agentapi.Stopped(lease)
}

// checkKnownClone returns ErrCloned if the last run did, and the other copy is still running. This keeps a service manager that restarts a
// clone from starting units a second time. A known clone waits for the control plane, or until ctx is canceled.
func (a *Agent) checkKnownClone(ctx context.Context) error {
	path := filepath.Join(a.cfg.DataDir, clonedFile)
	if _, err := os.Stat(path); err != nil {
		return nil //nolint:nilerr // it is not known as a clone
	}
	failures := rungroup.NewFailures(a.cfg.Logger)
	for {
		one, cancel := context.WithTimeout(ctx, writeTimeout)
		lease, err := client.For(a.Client(), kind.Lease).Get(one, agentapi.LeaseNamespace, a.id.Lease())
		cancel()
		switch err = a.explainRejection(ctx, err); {
		case err == nil && inUse(lease):
			return ErrCloned
		case client.IgnoreNotFound(err) == nil:
			if err := files.Remove(path); err != nil { // a disk fault must not keep units from starting
				a.cfg.Logger.Warn("cannot record that the agent is no longer a clone", zap.Error(err))
			}
			return nil
		case errors.Is(err, ErrRemoved), errors.Is(err, ErrRevoked):
			return err
		}
		if err := a.displacement.err(); err != nil {
			return err
		}
		failures.Report("check whether the agent is still a clone", err)
		if !rungroup.Sleep(ctx, retryDelay) {
			return ErrCloned
		}
	}
}

// startedByOther reports whether a unit's status shows a run of another process, which has crashed or is a copy.
func (b *binding) startedByOther(s *UnitStatus) bool {
	return s.Keelson != nil && s.Keelson.Process != "" && s.Keelson.Process != b.link.process
}

// contest records this process in the status of a unit that another process has started. If the other is still running, it does the same,
// and the later of the two finds that it is a clone. ready reports whether this process serves the unit.
func (b *binding) contest(ctx context.Context, ready func() bool) error {
	b.link.confirmLease(ctx)
	_, err := b.write(ctx, always, func(_ kind.Instance, s *UnitStatus) error {
		if b.startedByOther(s) && s.is(unitstate.Started) {
			s.Keelson.Process, s.Ready = b.link.process, ready()
		}
		return nil
	})
	if err == nil && rungroup.Sleep(ctx, contestDelay) {
		b.link.confirmLease(ctx)
	}
	return err
}

// machineFile in DataDir holds the machine's ID. It is outside pki, so that the machine keeps its bindings when it enrolls again.
const machineFile = "machine-id"

// loadMachineID returns the machine's ID, and creates it on the first call. A disk fault must not keep units from starting, so in that case
// the result is empty, and the control plane relies on the certificate.
func (a *Agent) loadMachineID() string {
	path := filepath.Join(a.cfg.DataDir, machineFile)
	data, err := os.ReadFile(path)
	id := strings.TrimSpace(string(data))
	if errors.Is(err, fs.ErrNotExist) || (err == nil && id == "") {
		id = rand.Text()
		err = files.ReplacePath(path, []byte(id+"\n"), 0o600)
	}
	if err != nil {
		a.cfg.Logger.Warn("cannot read or create the machine's ID; if the agent enrolls again, its units are placed again", zap.Error(err))
		return ""
	}
	return id
}
