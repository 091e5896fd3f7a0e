package controlplane

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/datacopy"
	"github.com/keelson-dev/keelson/internal/wording"
)

// DataExport selects the lasting data for [Agents.ExportData], either by its unit or by its ID.
type DataExport struct {
	// Kind, Namespace and Name identify the unit. Kind is that of one of Agents.Runs.
	Kind            *kind.Kind
	Namespace, Name string

	// ID is the ID of any directory that "data list" shows.
	ID string

	// Stop stops a running unit for the export, once its set can spare it. That is a restart in place, which uses up a start. The unit
	// starts again when the export ends, even if the caller is killed. Without Stop, a running unit is an error.
	Stop bool

	// Progress receives progress reports. It may be nil.
	Progress func(DataProgress)
}

// DataImport tells [Agents.ImportData] where to put an archive.
type DataImport struct {
	// Agent is the name of the machine.
	Agent string

	// Kind, Namespace and Name identify the unit that "data adopt" gives the data to by default. It need not exist, and is not changed.
	Kind            *kind.Kind
	Namespace, Name string

	// Progress receives progress reports. It may be nil.
	Progress func(DataProgress)
}

// DataProgress is the state of an export or import. It is reported often, by one goroutine at a time, and the transfer waits meanwhile.
type DataProgress struct {
	// Bytes is how much of the archive has been transferred.
	Bytes int64

	// Note is empty, or a line for the user: what the call waits for, what was skipped, or that an archive has no digest or
	// is from another unit.
	Note string
}

// ExportData writes lasting data as a tar file, and keeps its unit from starting meanwhile. After an error, discard what was written.
// The client must be a cluster-admin. See docs/data.md.
func (a Agents) ExportData(ctx context.Context, c client.Client, to io.Writer, export DataExport) (err error) {
	pool, id := datacopy.Pool{Client: c, Agents: a.Kind, Runs: a.Runs}, export.ID
	switch {
	case (id == "") == (export.Name == ""):
		err = errors.New("want either an ID or the Name of a unit")
	case id == "":
		id, err = pool.IDOf(ctx, datacopy.Unit{Kind: export.Kind, Namespace: export.Namespace, Name: export.Name})
	}
	if err == nil {
		err = pool.Export(ctx, to, id, export.Stop, reportTo(export.Progress))
	}
	if err != nil {
		return fmt.Errorf("export data: %w", wording.Of(ctx).Error(err))
	}
	return nil
}

// ImportData creates unowned data from an export or an ordinary tar file, which may be compressed with gzip, and returns its ID. After an
// error, a read of from may still be in progress, and the machine keeps nothing unless the archive had arrived in full. The client must be
// a cluster-admin. See docs/data.md.
func (a Agents) ImportData(ctx context.Context, c client.Client, from io.Reader, target DataImport) (id string, err error) {
	pool := datacopy.Pool{Client: c, Agents: a.Kind, Runs: a.Runs}
	unit := datacopy.Unit{Kind: target.Kind, Namespace: target.Namespace, Name: target.Name}
	if target.Agent == "" {
		return "", errors.New("import data: want the name of an Agent")
	}
	if id, err = pool.Import(ctx, from, target.Agent, unit, reportTo(target.Progress)); err != nil {
		return id, fmt.Errorf("import data: %w", wording.Of(ctx).Error(err))
	}
	return id, nil
}

// DataMove selects the lasting data for [Agents.MoveData], either by its unit or by its ID.
type DataMove struct {
	// Kind, Namespace and Name identify the unit. Kind is that of one of Agents.Runs.
	Kind            *kind.Kind
	Namespace, Name string

	// ID is the ID of a directory that "data list" shows as Owned or Retained. If the directory has no unit, To is required.
	ID string

	// From is optional. If it is set, data that has already left this agent is not moved again, so that a call can be repeated.
	From string

	// To is the name of the target. Empty means that the scheduler chooses.
	To string

	// Progress receives progress reports, in the goroutine that called MoveData. If a call takes a minute, the move is canceled. It may be
	// nil.
	Progress func(DataMoveProgress)
}

// DataMoveProgress is the state of a move.
type DataMoveProgress struct {
	// Step is Placing, Stopping, Copying, Surrendering, Committing or Starting, in that order. The unit is not disturbed before Stopping,
	// and the data has moved at Starting.
	Step string

	// From and To are the agents. To is empty until it is chosen.
	From, To string

	// Bytes is how much of the archive has been copied, and Files is the number of files, directories and links in that part.
	Bytes, Files int64

	// Note is empty, or a line for the user: what the move waits for, or a socket that was skipped.
	Note string
}

// DataMoved describes the location of the data after [Agents.MoveData].
type DataMoved struct {
	ID, Agent string

	// Unchanged means that the data was on DataMove.To already, or had left DataMove.From.
	Unchanged bool
}

// MoveData moves a unit with its lasting data to another machine. The unit stops once its set can spare it, which uses up a start, and
// the call returns when it is available again. A unit that is asleep, is suspended or has ended is not started.
//
// After an error, or if ctx is canceled or the caller is killed, the unit continues on one complete copy. That copy is on the source,
// unless the result has an ID or the error says otherwise. The client must be a cluster-admin. See docs/data.md.
func (a Agents) MoveData(ctx context.Context, c client.Client, move DataMove) (DataMoved, error) {
	pool := datacopy.Pool{Client: c, Agents: a.Kind, Runs: a.Runs}
	unit := datacopy.Unit{Kind: move.Kind, Namespace: move.Namespace, Name: move.Name}
	moved, err := pool.Move(ctx, datacopy.Move{Unit: unit, ID: move.ID, From: move.From, To: move.To}, func(p datacopy.MoveProgress) {
		if move.Progress != nil {
			move.Progress(DataMoveProgress(p))
		}
	})
	if err != nil {
		return DataMoved(moved), fmt.Errorf("move data: %w", wording.Of(ctx).Error(err))
	}
	return DataMoved(moved), nil
}

func reportTo(progress func(DataProgress)) func(datacopy.Progress) {
	if progress == nil {
		return nil
	}
	return func(p datacopy.Progress) { progress(DataProgress(p)) }
}
