package datacopy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"sync"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/duplex"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/restart"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// withdrawTimeout limits how long a canceled export takes to return.
const withdrawTimeout = 5 * time.Second

var errNoData = errors.New("has no lasting data")

// Unit names a unit, which need not exist.
type Unit struct {
	Kind            *kind.Kind
	Namespace, Name string
}

// IDOf returns the ID of the directory that a unit has, or has just adopted.
func (p Pool) IDOf(ctx context.Context, named Unit) (string, error) {
	if _, err := p.ownerNamed(named); err != nil {
		return "", err
	}
	unit, s, err := p.read(ctx, named)
	if err != nil {
		return "", err
	}
	if data := s.Data(); data != nil {
		owner := agentapi.DataOwnerOf(named.Kind.String(), unit, data.Set)
		lease, err := client.For(p.Client, kind.Lease).Get(ctx, agentapi.LeaseNamespace, owner.Lease())
		if client.IgnoreNotFound(err) != nil {
			return "", err
		}
		if record := agentapi.DataRecordOf(lease); record != nil && record.Current() != nil {
			return agentapi.DataDirectory{Owner: owner, Generation: record.Current().Generation}.Name(), nil
		}
	}
	return "", fmt.Errorf("%s/%s %w", named.Kind.Singular, named.Name, errNoData)
}

func (p Pool) read(ctx context.Context, named Unit) (kind.Instance, *agent.UnitStatus, error) {
	statusOf, err := agentapi.LocateStatus[agent.UnitStatus](named.Kind.GoType())
	if err != nil {
		return nil, nil, err
	}
	unit, err := client.For(p.Client, kind.Untyped(named.Kind)).Get(ctx, named.Namespace, named.Name)
	if err != nil {
		return nil, nil, err
	}
	return unit, statusOf(unit), nil
}

// IsID reports whether a text has the form of a directory's ID.
func IsID(text string) bool {
	owner, generation, _ := strings.Cut(text, "-")
	_, err := strconv.ParseUint(generation, 10, 63)
	return err == nil && agentapi.IsDataLease(agentapi.DataLeaseOf(owner))
}

// Find returns the directory with an ID, and where it is.
func Find(ctx context.Context, c client.Client, id string) (agentapi.DataDirectory, *agentapi.DataCopy, error) {
	d, err := lookUp(ctx, c, id)
	if d == nil || d.place == nil {
		return agentapi.DataDirectory{}, nil, cmp.Or(err, unknownID(id))
	}
	return d.DataDirectory, d.place, nil
}

// namesOf returns the names that a directory may have on its machine.
func namesOf(dir agentapi.DataDirectory, place *agentapi.DataCopy) []string {
	names := []string{dir.Name()}
	for _, earlier := range place.EarlierNames() {
		names = append(names, earlier.Name())
	}
	return names
}

// Export writes the directory with an ID. With stop, it stops a running unit meanwhile. report may be nil.
func (p Pool) Export(ctx context.Context, to io.Writer, id string, stop bool, report func(Progress)) error {
	dir, place, err := Find(ctx, p.Client, id)
	if err != nil {
		return err
	}
	declared, err := p.declared(dir.Owner.Resource)
	if err != nil {
		return err
	}
	if place.Remove {
		return fmt.Errorf("%s is being removed", id)
	}
	request := agentapi.ArchiveRequest{Export: namesOf(dir, place), Owner: dir.Owner.Describe(), AwaitStop: stop}
	var stopping sync.WaitGroup
	defer stopping.Wait()
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	s, err := p.open(ctx, fail, place.Agent, request)
	if err != nil {
		return err
	}
	progress := newReporter(report)
	running, stopped := context.WithCancel(ctx)
	defer stopped()
	_, err = s.receive(ctx, func(channel byte, data []byte) error {
		switch channel {
		case agentapi.AwaitsStopFrame:
			stopping.Go(func() {
				unit := &stopper{Pool: p, units: declared, dir: dir}
				defer unit.withdraw(ctx, progress)
				if err := unit.run(running, progress); running.Err() == nil {
					fail(fmt.Errorf("cannot stop %s: %w", dir.Owner.Describe(), err))
				}
			})
		case duplex.Stderr:
			progress.add(0, fmt.Sprintf("skipped the socket %q", data))
		case duplex.Stdout:
			stopped()
			if _, err := to.Write(data); err != nil {
				return err
			}
			progress.add(len(data), "")
		}
		return nil
	})
	return err
}

// stopper restarts each run that uses a directory. The agent holds back the start that follows.
type stopper struct {
	Pool
	units agent.Units[kind.Instance]
	dir   agentapi.DataDirectory

	runID string            // of the run that plan restarts
	plan  *restart.Budgeted // nil once it has nothing left to do
}

// withdraw keeps the unit from restarting later, for an export that has ended.
func (s *stopper) withdraw(ctx context.Context, progress *reporter) {
	if s.plan == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), withdrawTimeout)
	defer cancel()
	if err := s.plan.Withdraw(ctx); err != nil {
		const text = "%s may still restart once, unless you remove its annotation %s: %v"
		progress.add(0, fmt.Sprintf(text, s.dir.Owner.Name, agentapi.ProposedRestartAnnotation, err))
	}
}

// run always returns an error, which may be that of ctx.
func (s *stopper) run(ctx context.Context, progress *reporter) error {
	var last string
	var failed bool
	for {
		pending, err := s.advance(ctx)
		switch {
		case apierrors.IsServiceUnavailable(err):
			pending = "the control plane: " + err.Error()
		case err != nil && failed: // the first error may only mean that the run has just ended
			return err
		}
		if failed = err != nil; pending != "" && pending != last {
			last = pending
			progress.add(0, "waiting for "+pending)
		}
		if !rungroup.Sleep(ctx, pollInterval) {
			return ctx.Err()
		}
	}
}

// advance returns a description of what the export waits for.
func (s *stopper) advance(ctx context.Context) (pending string, _ error) {
	owner := s.dir.Owner
	pending = owner.Name + " to stop"
	unit, status, err := s.read(ctx, Unit{Kind: s.units.Kind.Kind(), Namespace: owner.Namespace, Name: owner.Name})
	if err != nil {
		return pending, client.IgnoreNotFound(err)
	}
	data := status.Data()
	uses := data != nil && data.Generation == s.dir.Generation && agentapi.DataOwnerOf(owner.Resource, unit, data.Set) == owner
	if uses && unitstatus.HeldByRestore(status) {
		return "", errors.New(status.Message)
	}
	if !uses || !unitstatus.Is(status, unitstate.Started) || unit.GetDeletionTimestamp() != nil {
		return pending, nil
	}
	if id := agentapi.RunID(status.Fence, status.Starts); id != s.runID || s.plan == nil {
		if s.plan, err = restart.NewBudgeted(s.Client, s.units, unit); err != nil {
			return "", err
		}
		s.runID = id
	}
	awaited, err := s.plan.Step(ctx)
	if awaited == "" {
		s.plan = nil
	} else if awaited != owner.Name+" to restart" {
		pending = awaited
	}
	return pending, err
}
