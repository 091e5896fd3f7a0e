package container

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/kubelet/logs"
)

const (
	// The runtime writes to liveLog. When that has grown to rotateBytes it is renamed, read to its end and removed.
	liveLog     = "output.log"
	rotateBytes = 4 << 20

	checkpointFile     = "output.json"
	checkpointInterval = 5 * time.Second

	// The pause between reads doubles while there is no output.
	minOutputPause = 10 * time.Millisecond
	maxOutputPause = 250 * time.Millisecond

	// reopenDelay is how long a runtime may still write to the old file after it has opened the new one.
	reopenDelay = time.Second

	// If the backlog exceeds maxBacklog, only the last maxBacklog/2 bytes are copied. A flood could otherwise fill the disk, and delay a
	// stop.
	maxBacklog = 64 << 20

	// A run that is being stopped copies for finishTimeout after its container has exited. Then lastBacklog replaces maxBacklog.
	finishTimeout = 2 * time.Second
	lastBacklog   = 1 << 20

	batchBytes   = 32 << 10
	maxHeldBytes = 1 << 20 // of an unfinished line
)

// checkpoint relates a position in the runtime's log to one in the unit's. A later process copies again from there, and the unit's log
// drops the output that it already has. So a checkpoint can be of any age, and no output is lost or repeated.
type checkpoint struct {
	File     int   `json:"file"` // counts the rotations
	Offset   int64 `json:"offset"`
	Position int64 `json:"position"`
	Complete bool  `json:"complete,omitempty"` // nothing was copied afterwards
}

// output copies the runtime's log of a container to the unit's log.
type output struct {
	run   *run
	at    checkpoint // its Position is that of the last save
	saved checkpoint
	held  map[string][]byte // unfinished lines by stream, so that the other stream does not split them, or a secret in them
	stop  func()            // waits until no goroutine copies

	stopping   context.Context // canceled when the run is told to stop
	maxBacklog int64
}

// createLog creates the file for the runtime, which would make it unreadable for an agent that is not root.
func createLog(dir string) error {
	f, err := os.OpenFile(filepath.Join(dir, liveLog), os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	return f.Close()
}

// followOutput copies until stop or finish is called.
func (r *run) followOutput(ctx context.Context) *output {
	o := &output{run: r, held: map[string][]byte{}, stopping: ctx, maxBacklog: maxBacklog}
	if r.handle.Adopted() && loadJSON(filepath.Join(r.dir, checkpointFile), &o.at) == nil {
		if !o.at.Complete {
			r.handle.ReplayLog(o.at.Position)
		}
		o.at.Complete = false
	}
	o.save()
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	var copying sync.WaitGroup
	o.stop = func() {
		cancel()
		copying.Wait()
	}
	copying.Go(func() { o.follow(ctx) })
	return o
}

func (o *output) follow(ctx context.Context) {
	saved := time.Now()
	for pause := minOutputPause; rungroup.Sleep(ctx, pause); pause = min(2*pause, maxOutputPause) {
		before := o.at
		if o.isRotated() {
			o.completeRotation(ctx)
		} else if o.copyFile(ctx, liveLog); o.at.Offset >= rotateBytes {
			_ = os.Rename(o.path(liveLog), o.path(o.rotatedLog())) // it is tried again
		}
		if o.at != before {
			pause = minOutputPause / 2
		}
		if time.Since(saved) < checkpointInterval || o.at == o.saved {
			continue
		}
		if o.isSettled() {
			saved = time.Now()
			o.save()
		}
	}
}

// finish copies the rest of the output of a container that has exited.
func (o *output) finish() {
	o.stop()
	unlimited := context.WithoutCancel(o.stopping)
	ctx, cancel := context.WithCancel(unlimited)
	defer cancel()
	unregister := context.AfterFunc(o.stopping, func() {
		rungroup.Sleep(ctx, finishTimeout)
		cancel()
	})
	defer unregister()
	if o.copyRest(ctx); ctx.Err() != nil {
		o.maxBacklog = lastBacklog
		o.copyRest(unlimited)
	}
	o.flush()
}

func (o *output) copyRest(ctx context.Context) {
	if o.isRotated() {
		o.leaveRotated(ctx)
	}
	if ctx.Err() == nil {
		o.copyFile(ctx, liveLog)
	}
}

// isSettled reports whether the unit's log has all that was read.
func (o *output) isSettled() bool {
	_, ok := o.run.handle.MarkLog()
	return ok && len(o.held) == 0
}

func (o *output) flush() {
	_, _ = o.run.log.Write(append(o.held["stdout"], o.held["stderr"]...)) // it never fails
	clear(o.held)
}

// pause stops copying for a run that is detached. Later writes to the unit's log must not be mistaken for the container's.
func (o *output) pause() {
	o.stop()
	if o.isSettled() {
		o.at.Complete = true
		o.save()
	}
}

func (o *output) path(name string) string { return filepath.Join(o.run.dir, name) }

func (o *output) rotatedLog() string { return fmt.Sprint(liveLog, ".", o.at.File) }

func (o *output) isRotated() bool {
	_, err := os.Stat(o.path(o.rotatedLog()))
	return err == nil
}

// isReopened reports whether the runtime writes to the new file already, as after a crash of the agent. A second request would give that
// file two writers for a moment, which can reorder lines.
func (o *output) isReopened() bool {
	info, err := os.Stat(o.path(liveLog))
	return err == nil && info.Size() > 0
}

// completeRotation makes the runtime write to a new file. If that fails, it keeps writing to the renamed one.
func (o *output) completeRotation(ctx context.Context) {
	err := createLog(o.run.dir)
	if err == nil && !o.isReopened() {
		err = o.run.rt.ReopenContainerLog(ctx, o.run.containerID)
	}
	o.copyFile(ctx, o.rotatedLog())
	if err == nil && rungroup.Sleep(ctx, reopenDelay) {
		o.leaveRotated(ctx)
	}
}

func (o *output) leaveRotated(ctx context.Context) {
	rotated := o.rotatedLog()
	if o.copyFile(ctx, rotated); ctx.Err() != nil {
		return
	}
	o.flush()
	o.at.File, o.at.Offset = o.at.File+1, 0
	o.save()
	_ = os.Remove(o.path(rotated)) // at worst it goes with the directory
}

// copyFile copies the complete records that a file has now, or fewer if ctx is canceled.
func (o *output) copyFile(ctx context.Context, name string) {
	info, err := os.Stat(o.path(name))
	if err != nil || info.Size() <= o.at.Offset {
		return
	}
	f, err := os.Open(o.path(name))
	if err != nil {
		return
	}
	defer func() { _ = f.Close() }()
	if backlog := info.Size() - o.at.Offset; backlog > o.maxBacklog {
		o.skip(backlog - o.maxBacklog/2)
	}
	records := bufio.NewReaderSize(io.NewSectionReader(f, o.at.Offset, info.Size()-o.at.Offset), batchBytes)
	for more := true; more && ctx.Err() == nil; {
		release, err := o.run.copiers.Acquire(ctx, o.run.namespace)
		if err != nil {
			return
		}
		more = o.copyBatch(records)
		release()
	}
}

// copyBatch reports false when no complete record is left.
func (o *output) copyBatch(records *bufio.Reader) (more bool) {
	var batch []byte
	end := o.at.Offset + batchBytes
	for o.at.Offset < end {
		line, err := records.ReadBytes('\n')
		if err != nil {
			break
		}
		o.at.Offset += int64(len(line))
		if record, err := logs.Parse(line); err == nil {
			batch = o.appendRecord(batch, &record)
		}
	}
	_, _ = o.run.log.Write(batch) // it never fails
	return o.at.Offset >= end
}

func (o *output) appendRecord(batch []byte, record *logs.Record) []byte {
	held := o.held[record.Stream]
	if record.Partial && len(held) < maxHeldBytes {
		o.held[record.Stream] = append(held, record.Text...)
		return batch
	}
	delete(o.held, record.Stream)
	if batch = append(append(batch, held...), record.Text...); !record.Partial {
		batch = append(batch, '\n')
	}
	return batch
}

// skip leaves out a part of the current file. The rest of the record in which it ends cannot be parsed, and is dropped.
func (o *output) skip(n int64) {
	o.run.handle.ReplayLog(math.MaxInt64) // what follows is new
	o.flush()
	_, _ = io.WriteString(o.run.log, "\n[output was skipped here: the container wrote more than the agent could copy]\n")
	o.at.Offset += n
	o.save()
}

// save writes a checkpoint, if the container outlives the agent.
func (o *output) save() {
	o.at.Position, _ = o.run.handle.MarkLog()
	o.saved = o.at
	if !o.run.Outlives && !o.run.handle.Adopted() {
		return
	}
	if err := saveJSON(o.path(checkpointFile), o.at); err != nil {
		o.run.Logger.Warn("cannot save the position in a container's log", zap.String("unit", o.run.name), zap.Error(err))
	}
}
