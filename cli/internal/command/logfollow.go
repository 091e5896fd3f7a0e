package command

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"sync"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/logstream"
)

const (
	maxLogStreams = 100
	maxLogDelay   = 15 * time.Second // between attempts to resume a log
)

// logFollower merges the logs of the units that a query selects, as they come and go. Each unit has a goroutine and a cursor, from which
// it resumes whenever its stream has ended and the unit changes.
type logFollower struct {
	*remote
	query   query
	streams chan struct{} // holds a value for each open stream
	crowded sync.Once
	fail    context.CancelCauseFunc
	output  sync.Mutex
}

// followedLog is the log of one unit. Its goroutine owns all fields but versions.
type followedLog struct {
	versions chan row // holds the latest version that the goroutine has not seen
	options  logstream.Options
	lines    linePrefixer
}

// followAll follows until ctx is canceled.
func (l *logRequest) followAll(ctx context.Context, r *remote, q query) error {
	if _, err := r.list(ctx, q); err != nil { // follow would wait for an unreachable server
		return err
	}
	var group sync.WaitGroup
	defer group.Wait()
	following, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	f := &logFollower{remote: r, query: q, streams: make(chan struct{}, maxLogStreams), fail: fail}
	logs, options := map[types.UID]*followedLog{}, l.Options
	err := r.follow(following, q, func(changes result) bool {
		for _, unit := range changes.Rows {
			uid := unit.Object.GetUID()
			log := logs[uid]
			if log == nil {
				log = &followedLog{make(chan row, 1), options, linePrefixer{to: f, name: unit.Object.GetName(), timestamps: l.Timestamps}}
				log.options.After, logs[uid] = &logstream.Cursor{}, log
				group.Go(func() { f.followUnit(following, log) })
			}
			select {
			case <-log.versions:
			default:
			}
			log.versions <- unit
			// A unit that is still on its agent may only have lost a label, and keeps its cursor for its return.
			s := unitStatusOf(unit.Object)
			gone := unit.deleted && (s.Ended() || s.Agent == "" || unit.Object.GetDeletionTimestamp() != nil)
			if gone {
				close(log.versions)
				delete(logs, uid)
			}
		}
		options.TailBytes = -1 // all output of later units is new
		return false
	})
	fail(err)
	return context.Cause(following)
}

// Write prints a line. An error ends the command, so the goroutines of units need not handle it.
func (f *logFollower) Write(line []byte) (int, error) {
	f.output.Lock()
	defer f.output.Unlock()
	if _, err := f.cmd.OutOrStdout().Write(line); err != nil {
		f.fail(err)
	}
	return len(line), nil
}

func (f *logFollower) followUnit(ctx context.Context, log *followedLog) {
	defer func() { _ = log.lines.flush() }()
	var unit row
	var retry <-chan time.Time
	var delay time.Duration // 0 unless the last attempt has failed
	for open := true; ; {
		select {
		case unit, open = <-log.versions:
		case <-retry:
		case <-ctx.Done():
		}
		if !open || ctx.Err() != nil {
			return
		}
		s := unitStatusOf(unit.Object)
		if unit.deleted || !hasLog(&s) {
			continue
		}
		before := *log.options.After
		err := f.resume(ctx, log, unit.Object.GetUID())
		if err == nil || *log.options.After != before {
			retry, delay = nil, 0
		}
		switch {
		case err == nil && s.Ended():
			return
		case err == nil && s.Agent == "":
			_ = log.lines.flush()
		case err == nil, ctx.Err() != nil, len(log.versions) > 0: // a later version decides
		case apierrors.IsForbidden(err), apierrors.IsUnauthorized(err):
			f.fail(err)
		default:
			if delay == 0 {
				f.note("cannot follow %s, and will try again: %v", log.lines.name, err)
			}
			delay = min(2*delay+time.Second, maxLogDelay)
			retry = time.After(delay)
		}
	}
}

// resume prints what follows the cursor of a log, until the stream ends.
func (f *logFollower) resume(ctx context.Context, log *followedLog, uid types.UID) error {
	warning := time.AfterFunc(time.Second, func() {
		f.crowded.Do(func() {
			f.note("Warning: only %d logs are followed at a time: select fewer with --selector", maxLogStreams)
		})
	})
	f.streams <- struct{}{} // the others end with ctx
	defer func() { <-f.streams }()
	warning.Stop()
	units := client.For(f.client, kind.Untyped(f.query.resource.Kind))
	body, err := units.Stream(ctx, f.query.namespace, log.lines.name, "log", log.options.Query())
	if err != nil {
		return err
	}
	defer body.Close()
	for records := json.NewDecoder(body); ; {
		var record logstream.Record
		if err := records.Decode(&record); err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		if record.UID != uid { // the stream has ended, or another unit has taken the name
			return nil
		}
		if record.Next.Fence != log.options.After.Fence {
			_ = log.lines.flush()
		}
		log.options.After, log.options.TailBytes, log.lines.millis = &record.Next, -1, record.Millis
		_, _ = log.lines.Write(record.Text)
	}
}
