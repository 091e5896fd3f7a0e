package datacopy

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/keelson-dev/keelson/internal/conn/duplex"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// These limit how long a target that responds, but whose disk hangs, can keep a unit from running: during the archive, and after it.
const (
	maxTargetStall = 5 * time.Minute
	maxTargetSync  = 30 * time.Minute
)

// requestsOf returns the parts of a move for its source and its target.
func requestsOf(record *agentapi.DataRecord) (export, receipt agentapi.ArchiveRequest) {
	dir := agentapi.DataDirectory{Owner: record.Owner, Generation: record.Move.From}
	export = agentapi.ArchiveRequest{Export: namesOf(dir, record.MoveSource()), AwaitStop: true, Part: record.Move}
	return export, agentapi.ArchiveRequest{Import: &record.Owner, Part: record.Move}
}

// copy returns nil once the target has the data, and the source has surrendered it.
func (d *driver) copy(ctx context.Context, record *agentapi.DataRecord) (err error) {
	if err := d.caller.enter(ctx, StepCopying); err != nil {
		return err
	}
	var receiving sync.WaitGroup
	defer receiving.Wait()
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	defer func() {
		if err != nil && ctx.Err() != nil { // such as the target's error, which interrupts any request
			err = context.Cause(ctx)
		}
	}()
	export, receipt := requestsOf(record)
	receipt.Writer = d.writer
	target, err := d.open(ctx, fail, record.Move.Agent, receipt)
	if err != nil {
		return err
	}
	accepted, received := make(chan struct{}), make(chan struct{})
	accept := sync.OnceFunc(func() { close(accepted) })
	receiving.Go(func() {
		if err := target.awaitImport(ctx, accept); err != nil {
			fail(err)
			return
		}
		close(received)
	})
	if err := awaitClosed(ctx, accepted); err != nil {
		return err
	}
	if _, err := d.await(ctx, agentapi.MoveStopped, func() {}); err != nil { // the target may have confirmed the copy's removal already
		return err
	}
	source, err := d.open(ctx, fail, record.MoveSource().Agent, export)
	if err != nil {
		return err
	}
	_, err = source.receive(ctx, func(channel byte, data []byte) error {
		if channel != agentapi.ExportedFrame {
			return d.relay(ctx, target, channel, data)
		}
		stalled := func() { fail(fmt.Errorf("%s has not stored the files within %s", target.agent, maxTargetSync)) }
		defer time.AfterFunc(maxTargetSync, stalled).Stop()
		_ = target.Send(duplex.Stdin, nil) // its output shows why this fails
		if err := awaitClosed(ctx, received); err != nil {
			return err
		}
		return d.orderSurrender(ctx, source)
	})
	return err
}

// awaitImport returns nil once the target of a move has all of the source's archive.
func (s *stream) awaitImport(ctx context.Context, accepted func()) error {
	result, err := s.receive(ctx, func(channel byte, _ []byte) error {
		if channel == agentapi.AcceptedFrame {
			accepted()
		}
		return nil
	})
	if err == nil && !result.Verified {
		return errors.New("the source has sent an archive without a digest")
	}
	return err
}

// relay handles a frame of the source.
func (d *driver) relay(ctx context.Context, target *stream, channel byte, data []byte) error {
	switch channel {
	case agentapi.AwaitsStopFrame:
		d.caller.note("waiting for the unit to stop")
	case agentapi.FilesFrame:
		files, _ := strconv.ParseInt(string(data), 10, 64) // the count is only displayed
		d.caller.update(func(p *MoveProgress) { p.Files = files })
	case duplex.Stderr:
		d.caller.note(fmt.Sprintf("skipped the socket %q", data))
	case duplex.Stdout:
		stalled := func() { target.fail(fmt.Errorf("%s has accepted nothing for %s", target.agent, maxTargetStall)) }
		defer time.AfterFunc(maxTargetStall, stalled).Stop()
		if target.Send(duplex.Stdin, data) != nil {
			<-ctx.Done() // the target's output shows why
			return context.Cause(ctx)
		}
		d.caller.update(func(p *MoveProgress) { p.Bytes += int64(len(data)) })
	}
	return nil
}

func (d *driver) orderSurrender(ctx context.Context, source *stream) error {
	if err := d.caller.enter(ctx, StepSurrendering); err != nil {
		return err
	}
	if _, err := d.change(ctx, func(r *agentapi.DataRecord) { r.Move.Step = agentapi.MoveCopied }); err != nil {
		return err
	}
	_ = source.Send(duplex.Stdin, nil) // its output shows why this fails
	return nil
}

func awaitClosed(ctx context.Context, c <-chan struct{}) error {
	select {
	case <-c:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
