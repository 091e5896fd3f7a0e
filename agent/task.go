package agent

import (
	"context"
	"errors"
	"fmt"
	"io"

	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// ErrUnbound is returned by [Task.UpdateStatus] when the unit was deleted, has ended or has a later binding.
var ErrUnbound = errors.New("the unit is no longer bound to this agent")

// Task is one run of a unit. It is safe for concurrent use.
type Task[U kind.Instance] struct {
	// Unit is a copy of the unit as it was started. Its status has the fencing token and the grace period. A Stay unit
	// that starts offline gets the latest version that the agent has seen.
	Unit U

	// Log takes the unit's output. Writes never fail, and never wait for a reader.
	Log io.Writer

	// Dir is a scratch directory. It survives restarts, and is removed when the unit ends or is evicted.
	Dir string

	// DataDir is the directory of Needs.Data, or empty without one.
	DataDir string

	// NewData means that DataDir must be initialized: it is empty, or the unit has never been ready with it. It may then hold what an
	// interrupted attempt has left.
	NewData bool

	// Client acts as the agent, which may read the Secrets that the unit declares.
	Client client.Client

	attempt *attempt
}

func newTask[U kind.Instance](a *attempt, unit kind.Instance) *Task[U] {
	w := a.worker
	return &Task[U]{
		Unit: w.kind.Copy(w.withAddresses(unit)).(U), Log: w.output, Dir: w.workDir(), Client: w.agent.Client(), attempt: a,
		DataDir: w.data.path(), NewData: a.newData,
	}
}

// UpdateStatus changes the application's own fields in the unit's status, and UnitStatus.Ready. change gets the current unit, and may
// be called repeatedly. While the control plane is unreachable, UpdateStatus retries until ctx is canceled. The fields stay until the
// application changes them, also when the unit moves.
func (t *Task[U]) UpdateStatus(ctx context.Context, change func(U)) error {
	a, w := t.attempt, t.attempt.worker
	select {
	case <-a.reported: // or that report would undo this one
	case <-ctx.Done():
		return ctx.Err()
	}
	_, err := w.write(ctx, w.agent.disconnected, func(unit kind.Instance, s *UnitStatus) error {
		if !a.calling.Load() {
			return ErrUnbound
		}
		want := w.status(w.kind.Copy(unit))
		was := s.Ready
		change(unit.(U))
		if want.Ready = s.Ready; !equality.Semantic.DeepEqual(want, s) {
			return apierrors.NewBadRequest("of the fields of agent.UnitStatus, a unit may change only Ready")
		}
		if s.Ready != was {
			a.noteReady(s.Ready)
			a.ready.Store(s.Ready)
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("agent: UpdateStatus: %w", err)
	}
	return nil
}

// Restart cancels the context of Runner.Run with ErrSpecChanged, and has the unit started again on this agent, whatever its
// Policy.Restart is. Call it for a change that the unit cannot follow, such as of a Secret. why becomes the message of its last stop.
// The start counts against Policy.MaxStarts. A call by Runner.Prepare fails the preparation.
func (t *Task[U]) Restart(why string) {
	t.attempt.cancel(classified{&interruption{errSpecChanged.reason, shorten(why)}, ErrSpecChanged})
}
