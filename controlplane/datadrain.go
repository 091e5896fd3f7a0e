package controlplane

import (
	"context"
	"errors"
	"fmt"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/datacopy"
	"github.com/keelson-dev/keelson/internal/wording"
)

// DataDrain tells [Agents.DrainData] which machine to empty.
type DataDrain struct {
	// Agent is the name of the machine.
	Agent string

	// To is the name of the machine that gets all data. Empty means that the scheduler chooses for each unit. The data of members that
	// are scaled down then stays, since they have no unit to place.
	To string

	// Progress may be nil. It is called by one goroutine at a time, with a text such as "tasks default/db" for the owner of the data.
	// A move that succeeds ends with the Step Done.
	Progress func(owner string, p DataMoveProgress)
}

// DrainData does what "drain --move-data" does. It cordons an agent, calls [Agents.MoveData] for its units with lasting data, three at a
// time, and then marks it as drained. It does not wait for the other units to leave. The client must be a cluster-admin.
//
// It returns the IDs of the directories whose files would still be lost with the machine, such as unowned ones and those of perAgent sets.
//
// If a move fails, the others continue, unless a unit is unavailable on its new machine. After an error, or if ctx is canceled, the agent
// is at most cordoned, the units that have not moved continue there, and the call can be repeated. See docs/data.md.
func (a Agents) DrainData(ctx context.Context, c client.Client, drain DataDrain) (left []string, err error) {
	if drain.Agent == "" {
		return nil, errors.New("drain data: want the name of an Agent")
	}
	pool := datacopy.Pool{Client: c, Agents: a.Kind, Runs: a.Runs}
	moves := datacopy.Drain{Agent: drain.Agent, To: drain.To}
	if drain.Progress != nil {
		moves.Progress = func(owner agentapi.DataOwner, p datacopy.MoveProgress) {
			drain.Progress(owner.Describe(), DataMoveProgress(p))
		}
	}
	if err = pool.MoveAll(ctx, moves); err == nil {
		err = pool.Evacuate(ctx, drain.Agent)
	}
	if err == nil {
		left, err = pool.Remaining(ctx, drain.Agent)
	}
	if err != nil {
		return nil, fmt.Errorf("drain data: %w", wording.Of(ctx).Error(err))
	}
	return left, nil
}
