package datacopy

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/keelson-dev/keelson/internal/conn/duplex"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// importHandCopies returns the directory to adopt for each gift, including those that it has imported before an error.
//
// A directory that looks like a copy that was made by hand may be another agent's own directory, on a disk that they share. So it is only
// read, while its unit does not run, and the adoption takes a new directory with the same files.
func (a Adoption) importHandCopies(ctx context.Context, gifts []Gift) (ids []string, _ error) {
	for _, gift := range gifts {
		id := gift.ID
		var err error
		if d := gift.handCopy; d != nil {
			id, err = a.poolOf(d.Owner.Resource).importHandCopy(ctx, d, gift.Agent, a.Progress)
		}
		if id != "" {
			ids = append(ids, id)
		}
		if err != nil {
			return ids, fmt.Errorf("%s: %w", gift.ID, err)
		}
	}
	return ids, nil
}

func (p Pool) importHandCopy(ctx context.Context, d *directory, agentName string, report func(Progress)) (id string, _ error) {
	declared, err := p.declared(d.Owner.Resource)
	if err != nil {
		return "", err
	}
	before, err := p.holdersOf(ctx, d.record)
	if err == nil {
		err = before.requireStopped(d)
	}
	if err != nil {
		return "", err
	}
	var reading sync.WaitGroup
	defer reading.Wait()
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	archive, to := io.Pipe()
	defer archive.Close()
	reading.Go(func() {
		err := p.readDirectory(ctx, to, agentName, d.Name())
		if err == nil {
			err = p.requireNoStart(ctx, d, before)
		}
		if err != nil {
			fail(err)
		}
		to.CloseWithError(err) // the agent keeps nothing of an archive without an end
	})
	return p.Import(ctx, archive, agentName, Unit{Kind: declared.Kind.Kind(), Namespace: d.Owner.Namespace, Name: d.Owner.Name}, report)
}

// readDirectory exports a directory of an agent, whether or not it is recorded there.
func (p Pool) readDirectory(ctx context.Context, to io.Writer, agentName, id string) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	s, err := p.open(ctx, fail, agentName, agentapi.ArchiveRequest{Export: []string{id}})
	if err != nil {
		return err
	}
	_, err = s.receive(ctx, func(channel byte, data []byte) (err error) {
		if channel == duplex.Stdout {
			_, err = to.Write(data)
		}
		return err
	})
	return err
}

// uses reports whether the unit has the directory.
func (h holders) uses(d *directory) bool {
	return h.HasUnit && h.status.Data() != nil && h.status.Data().Generation == d.Generation
}

func (h holders) requireStopped(d *directory) error {
	if !h.uses(d) || !unitstatus.MayRun(h.status) || h.status.AgentLost {
		return nil
	}
	const text = `%s is running on %s with that directory, so a copy of it is outdated: run "data move", or stop the unit first`
	return fmt.Errorf(text, d.Owner.Describe(), h.status.Agent)
}

func (p Pool) requireNoStart(ctx context.Context, d *directory, before holders) error {
	now, err := p.holdersOf(ctx, d.record)
	if err != nil {
		return err
	}
	if now.uses(d) && before.uses(d) && now.status.Starts != before.status.Starts {
		return errors.New("its unit has started while the copy was read: stop the unit, and try again")
	}
	return now.requireStopped(d)
}
