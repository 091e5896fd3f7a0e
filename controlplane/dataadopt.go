package controlplane

import (
	"context"
	"fmt"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/unit/datacopy"
	"github.com/keelson-dev/keelson/internal/wording"
)

// DataAdoption tells [Agents.AdoptData] which directories get new owners.
type DataAdoption struct {
	// IDs identify 1 to 250 directories that no unit uses, such as the result of [Agents.ImportData].
	IDs []string

	// To is the name of the new owner of a single directory, in the same namespace. Empty means the unit or member that now has the name
	// of the earlier owner.
	To string

	// Agent is the name of a machine to whose DataDir/data the directories were copied by hand. Empty means the machines on which they
	// are recorded. A copy is left as it is: its files pass through the caller into a new directory on that machine. Its original may
	// have an owner, but that unit must not be running.
	Agent string

	// Progress is called only for copies. It may be nil.
	Progress func(DataProgress)
}

// AdoptData gives directories to new owners in one transaction, and returns their new IDs in order. Each unit then restarts on its
// directory's machine, and gives up the data that it had. AdoptData does not wait for that. The client must be a cluster-admin. See
// docs/data.md.
func (a Agents) AdoptData(ctx context.Context, c client.Client, adoption DataAdoption) (newIDs []string, _ error) {
	gifts, err := datacopy.Adoption{
		Pools:    []datacopy.Pool{{Client: c, Agents: a.Kind, Runs: a.Runs}},
		IDs:      adoption.IDs,
		To:       adoption.To,
		Agent:    adoption.Agent,
		Progress: reportTo(adoption.Progress),
	}.Run(ctx)
	if err != nil {
		return nil, fmt.Errorf("adopt data: %w", wording.Of(ctx).Error(err))
	}
	for _, gift := range gifts {
		newIDs = append(newIDs, gift.NewID)
	}
	return newIDs, nil
}
