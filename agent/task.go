package agent

import (
	"context"
	"fmt"
	"io"

	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent/internal/inputs"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/undecodable"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
)

// ErrUnbound is returned by [Task.UpdateStatus] when the unit was deleted, has ended or has a later binding.
var ErrUnbound = inputs.ErrClosed

// Task is one run of a unit. It is safe for concurrent use.
type Task[U kind.Instance] struct {
	// Unit is a copy of the unit as it was started. Its status has the fencing token and the grace period. A Stay unit
	// that starts offline gets the latest version that the agent has seen.
	Unit U

	// Log receives the unit's output. Writes never fail, and never wait for a reader. For the agent's log, use logging.FromContext.
	Log io.Writer

	// Dir is a scratch directory. It survives restarts, and is removed when the unit ends or is evicted.
	Dir string

	// DataDir is the directory of Needs.Data, or empty without one.
	DataDir string

	// NewData means that DataDir must be initialized: it is empty, or the unit has never been ready with it. It may then contain the
	// leftovers of an interrupted attempt.
	NewData bool

	// Client acts as the agent, which may read the Secrets that the unit declares. [Task.ClientFor] acts as the unit.
	Client client.Client

	// TokenDir has a file with the current [Task.Token] for each audience, under that name. Without Needs.Tokens, it is "".
	// Commands and containers find the directory at $KEELSON_TOKEN_DIR. Three more files let them call a kind.Handler:
	//
	//   - _address has the host and port of the control plane that the agent uses.
	//   - _ca.crt has the CAs that verify it, under the name kubernetes.default.svc.
	//   - _path has the unit's own path in the API, such as /apis/example.com/v1/namespaces/default/jobs/build.
	//
	// Read the files for each request, since the agent keeps them current.
	TokenDir string

	attempt *attempt
}

func newTask[U kind.Instance](a *attempt, unit kind.Instance) *Task[U] {
	b := a.binding
	return &Task[U]{
		Unit: b.kind.Copy(a.ports.withAddresses(unit)).(U), Log: a.output, Dir: b.dir.join(workDir), Client: b.link.client(),
		attempt: a, DataDir: a.data.path(), NewData: a.newData, TokenDir: a.tokens.path(),
	}
}

// UpdateStatus changes the application's own fields in the unit's status, and UnitStatus.Ready. change receives the current unit, and may
// be called repeatedly. While the control plane is unreachable, UpdateStatus retries until ctx is canceled. The fields stay until the
// application changes them, even when the unit moves. It returns an error while the Go type cannot hold the current unit.
func (t *Task[U]) UpdateStatus(ctx context.Context, change func(U)) error {
	a, b := t.attempt, t.attempt.binding
	if !await(ctx, a.reported) { // otherwise that report would undo this one
		return ctx.Err()
	}
	_, err := b.write(ctx, b.link.disconnected, func(unit kind.Instance, s *UnitStatus) error {
		if !a.calling.Load() {
			return ErrUnbound
		}
		if err := undecodable.Reason(b.kind, unit); err != nil {
			return err
		}
		want := b.status(b.kind.Copy(unit))
		was := s.Ready
		change(unit.(U))
		if want.Ready = s.Ready; !equality.Semantic.DeepEqual(want, s) {
			return apierrors.NewBadRequest("of the fields of agent.UnitStatus, a unit may change only Ready")
		}
		if s.Ready != was {
			a.noteReady(s.Ready)
			a.ready.Store(s.Ready)
		}
		s.Ready = s.Ready && !s.is(unitstate.Draining)
		return nil
	})
	if err != nil {
		return fmt.Errorf("agent: UpdateStatus: %w", err)
	}
	return nil
}

// Restart cancels the context of Runner.Run with ErrSpecChanged, and has the unit started again on this agent, regardless of its
// Policy.Restart. Call it for a change that the unit cannot follow, such as of a Secret. why becomes the message of its last stop. Open
// connections get Needs.DrainPeriod first. The start counts against Policy.MaxStarts. A call by Runner.Prepare fails the preparation.
func (t *Task[U]) Restart(why string) {
	t.attempt.askedToRestart.Store(true)
	why = t.attempt.output.Masked(why)
	t.attempt.requestStop(classified{interrupt(unitstate.ReasonSpecChanged, shorten(why)), ErrSpecChanged})
}

// Mask replaces a secret with *** from now on, also in later runs while the unit stays bound to this process: in Log, in the errors and
// panics of the runner's functions and probes, and in the reason of Restart. It applies to the value, and to each of its lines that has at
// least 8 bytes. Output that may be the beginning of one is held back for up to 100 ms, so a secret that is written more slowly is masked
// only in part. Long parts of a secret may also be masked where they occur alone.
//
// Masking prevents accidents. It does not cover an encoded secret, the output of exec, what UpdateStatus writes, or logging.FromContext.
func (t *Task[U]) Mask(secret string) { t.attempt.output.Mask(secret) }
