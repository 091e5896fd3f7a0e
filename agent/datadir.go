package agent

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync/atomic"

	"go.uber.org/zap"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// Each directory of lasting data is DataDir/data/NAME, with the name of its agentapi.DataDirectory. These are its entries, in the order
// in which they are created.
const (
	dataOwnerFile = "owner.json" // the agentapi.DataDirectory
	dataNewFile   = "new"        // exists until the unit has been ready; a full disk does not prevent its removal
	dataFilesDir  = "files"      // Task.DataDir
)

// workerData is the lasting data of a binding. The zero value means none.
type workerData struct {
	agentapi.DataDirectory
	dir      string
	recorded bool        // the control plane has it; it changes only between attempts
	isNew    atomic.Bool // see Task.NewData
}

// locateData finds the data of a new worker, which never changes within a binding.
func (w *worker) locateData(unit kind.Instance) {
	s := w.status(unit)
	if data := s.Data(); data != nil && data.Generation > 0 {
		w.data.Owner, w.data.Generation = agentapi.DataOwnerOf(w.kind.String(), unit, data.Set), data.Generation
		w.data.dir, w.data.recorded = filepath.Join(w.agent.data.root, w.data.Name()), s.StartedAt != nil
	}
}

// path returns Task.DataDir.
func (d *workerData) path() string {
	if d.dir == "" {
		return ""
	}
	return filepath.Join(d.dir, dataFilesDir)
}

// openData precedes each preparation and start. It returns nil once the directory exists, the control plane has recorded it, and nothing
// else uses it.
func (w *worker) openData() error {
	d := &w.data
	if d.dir == "" {
		return nil
	}
	w.awaitEarlierDataUsers()
	if w.wanted.Err() != nil {
		return context.Cause(w.wanted)
	}
	empty, err := isEmptyDir(d.path())
	if errors.Is(err, fs.ErrNotExist) {
		empty, err = true, w.createData()
	}
	if err == nil && !d.recorded {
		_, err = w.reportOpenData(false)
	}
	if err != nil && !final(err) {
		w.log.Warn("cannot open the unit's lasting data; returning it to the queue", zap.Error(err))
		rungroup.Sleep(w.wanted, diskInterval)
		return &interruption{"AgentDiskError", err.Error()}
	}
	if err != nil {
		return err
	}
	_, err = os.Lstat(filepath.Join(d.dir, dataNewFile))
	d.recorded = true
	d.isNew.Store(empty || err == nil)
	return nil
}

// isEmptyDir reports false for a directory that a container has made unreadable for the agent.
func isEmptyDir(path string) (bool, error) {
	if _, err := os.Stat(path); err != nil {
		return false, err
	}
	dir, err := os.Open(path)
	if err != nil {
		return false, nil //nolint:nilerr // it exists
	}
	defer func() { _ = dir.Close() }()
	_, err = dir.Readdirnames(1)
	return errors.Is(err, io.EOF), nil
}

// createData creates the directory, unless it has existed before.
func (w *worker) createData() error {
	d := &w.data
	response, err := w.reportOpenData(true)
	if err != nil {
		return err
	}
	if response.Missing || d.recorded {
		w.log.Error("the unit's lasting data has vanished", zap.String("dir", d.path()))
		return &interruption{agentapi.DataMissing, d.path() + " has vanished"}
	}
	owner, _ := json.Marshal(d.DataDirectory) // cannot fail
	return w.agent.disk.write(func() error {
		if err := files.MkdirAll(d.dir, 0o700); err != nil {
			return err
		}
		if err := files.ReplacePath(filepath.Join(d.dir, dataOwnerFile), owner, 0o600); err != nil {
			return err
		}
		if err := files.ReplacePath(filepath.Join(d.dir, dataNewFile), nil, 0o600); err != nil {
			return err
		}
		return files.MkdirAll(d.path(), 0o700)
	})
}

func (w *worker) reportOpenData(absent bool) (response agentapi.DataResponse, err error) {
	err = w.retry(w.wanted, always, func(ctx context.Context) (err error) {
		response, err = w.agent.callData(ctx, agentapi.DataRequest{Open: &w.data.DataDirectory, Absent: absent})
		return err
	})
	if err != nil && !final(err) { // it was canceled
		err = interruptionOf(cmp.Or(context.Cause(w.wanted), err))
	}
	return response, err
}

// interruptionOf returns an error for which final is true.
func interruptionOf(cause error) error {
	if final(cause) {
		return cause
	}
	return &interruption{"Interrupted", cause.Error()}
}

// mayHaveOutdatedData reports whether a binding that has started before is not one that this machine has kept. A restore has then brought
// it back, and only the control plane can tell whether its data was given up since.
func (w *worker) mayHaveOutdatedData() bool {
	if w.data.dir == "" {
		return false
	}
	_, err := os.Stat(filepath.Join(w.dir, unitFile))
	return err != nil
}

// awaitsData reports whether a start was denied because a restored control plane does not know yet where the latest data is.
func awaitsData(err error) bool { return apierrors.HasStatusCause(err, agentapi.DataUnavailableCause) }

// retriesStart accepts every error of a start. The wait for data can be long, so the unit must not seem to serve meanwhile.
func (w *worker) retriesStart(err error) bool {
	if awaitsData(err) && w.status(w.unit()).Ready {
		w.reportNotReady(w.wanted)
	}
	return true
}

// awaitEarlierDataUsers waits for the earlier units of a member, however long they take. One that was deleted by force may still be
// stopping, and the processes or containers of one may have outlived a crash of the agent.
func (w *worker) awaitEarlierDataUsers() {
	if !w.data.Owner.Member {
		return // other rules hold back a unit for its own earlier bindings
	}
	for _, other := range *w.workers.Load() {
		if other != w && other.data.dir == w.data.dir { // after a restore, an earlier user can have the greater fence
			await(w.wanted, other.finished.done)
		}
	}
	for _, l := range w.agent.leftovers {
		if l.unit.Name == w.name() {
			await(w.wanted, l.closed.done)
		}
	}
	if w.backend != nil && !w.data.recorded {
		w.agent.engine.awaitSwept("", w.wanted.Done()) // the ID of a run does not tell its member
	}
}

// noteReady ends Task.NewData. It precedes the report of readiness, so that data which clients may have used is never new again.
func (a *attempt) noteReady(ready bool) {
	d := &a.worker.data
	if !ready || d.dir == "" || !a.newData && !a.adopted {
		return
	}
	d.isNew.Store(false)
	if err := removeDurably(d.dir, dataNewFile); err != nil {
		a.cancel(unhealthy("cannot record that the unit's data is initialized: %v", err))
	}
}

func removeDurably(dir, name string) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer func() { _ = root.Close() }()
	if err := root.Remove(name); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	return files.SyncDir(root, ".")
}
