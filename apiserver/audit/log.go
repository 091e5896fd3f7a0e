package audit

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
)

// Config says what is recorded and where. Writer is required.
type Config struct {
	Policy *Policy   // nil records who did what, without bodies, and leaves out the first stage
	Writer io.Writer // gets one event with its newline at a time, from one goroutine; see Func

	// InProcess records what clients in the server's own process write, its controllers among them, and Reads what they read as well. Every look
	// of a controller at an object is an event then, unless the policy leaves it out.
	InProcess, Reads bool

	Queue  int         // how many events may wait to be written before requests wait too; 0 means 10000
	Logger *zap.Logger // hears when events are lost; nil means none
}

// Func is a function as a Writer.
type Func func(event []byte) error

// Write calls f.
func (f Func) Write(p []byte) (int, error) { return len(p), f(p) }

// Log takes the events of a server. Make one with New and run it with Run; it may serve several servers.
type Log struct {
	cfg     Config
	queue   chan *entry
	dropped atomic.Int64
	stalled atomic.Bool // a request has waited in vain, and the writer has not finished an event since
	running atomic.Bool
}

// New checks a configuration. Events wait until Run is called.
func New(cfg Config) (*Log, error) {
	switch {
	case cfg.Writer == nil:
		return nil, errors.New("audit: Config.Writer is required")
	case cfg.Reads && !cfg.InProcess:
		return nil, errors.New("audit: Config.Reads is about clients in the server's process: set InProcess too")
	case cfg.Queue < 0:
		return nil, fmt.Errorf("audit: Config.Queue is %d, must not be negative", cfg.Queue)
	case cfg.Queue == 0:
		cfg.Queue = 10_000
	}
	if cfg.Policy == nil {
		cfg.Policy = &Policy{Rules: []Rule{{Level: LevelMetadata}}, OmitStages: []Stage{StageRequestReceived}}
	}
	if err := cfg.Policy.check(); err != nil {
		return nil, fmt.Errorf("audit: Config.Policy: %w", err)
	}
	if cfg.Logger == nil {
		cfg.Logger = zap.NewNop()
	}
	return &Log{cfg: cfg, queue: make(chan *entry, cfg.Queue)}, nil
}

// InProcess reports whether writes of clients in the server's process are recorded, or reads.
func (l *Log) InProcess(writes bool) bool {
	return l != nil && l.cfg.InProcess && (writes || l.cfg.Reads)
}

// Dropped counts the events that were lost, because the writer was too slow or failed.
func (l *Log) Dropped() int64 { return l.dropped.Load() }

// maxWait is how long a request waits for space in the queue. kube-apiserver's file log blocks without a limit, but then a disk that hangs
// would stop all heartbeats.
const maxWait = 5 * time.Second

// add queues an event. Only the first requests wait for a writer that hangs.
func (l *Log) add(e *entry) {
	select {
	case l.queue <- e:
		return
	default:
	}
	if !l.stalled.Load() {
		select {
		case l.queue <- e:
			return
		case <-time.After(maxWait):
		}
	}
	l.dropped.Add(1)
	if !l.stalled.Swap(true) {
		l.cfg.Logger.Warn("the audit log's writer is too slow, so events are dropped", zap.Int64("droppedSinceStart", l.dropped.Load()))
	}
}

// Run writes events until ctx ends, and then those that wait. A writer that fails loses the event and is tried again with the next.
func (l *Log) Run(ctx context.Context) error {
	if l.running.Swap(true) {
		return errors.New("audit: Run was called before")
	}
	for {
		select {
		case e := <-l.queue:
			l.write(e)
		case <-ctx.Done():
			for {
				select {
				case e := <-l.queue:
					l.write(e)
				default:
					return nil
				}
			}
		}
	}
}

func (l *Log) write(e *entry) {
	defer l.stalled.Store(false)
	var errs [3]error
	e.event.RequestObject, errs[0] = e.request.encode(e.omitsManaged)
	e.event.ResponseObject, errs[1] = e.response.encode(e.omitsManaged)
	line, err := json.Marshal(&e.event)
	if errs[2] = err; err == nil {
		_, errs[2] = l.cfg.Writer.Write(append(bytes.TrimRight(line, "\n"), '\n'))
	}
	if err := errors.Join(errs[:]...); err != nil {
		if errs[2] != nil {
			l.dropped.Add(1)
		}
		l.cfg.Logger.Warn("an audit event is lost or has no body", zap.String("auditID", string(e.event.AuditID)), zap.Error(err))
	}
}
