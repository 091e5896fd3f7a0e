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
	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
)

// Each directory of lasting data is DataDir/data/NAME, with the name of its agentapi.DataDirectory. These are its entries, in the order
// in which they are created.
const (
	dataOwnerFile = "owner.json" // the agentapi.DataDirectory
	dataNewFile   = "new"        // exists until the unit has been ready; a full disk does not prevent its removal
	dataFilesDir  = "files"      // Task.DataDir

	dataClaimedFile = "claimed"     // a claimed unit of a perAgent set has used it
	dataHeirFile    = "heir.json"   // replaces dataOwnerFile once the directory has its name
	dataWriterFile  = "writer.json" // the agentapi.DataWriter

	dataImportedFile = "imported" // so that it is not removed for being empty
	dataOfferedFile  = "offered"  // see agentapi.DataRequest.Offered
)

// unitData is the lasting data of a binding.
type unitData struct {
	*binding
	store     *dataStore
	directory agentapi.DataDirectory
	root      string      // empty if the unit has no data
	recorded  bool        // the control plane has recorded it; owned by the worker's goroutine
	declined  bool        // a transfer has left the earlier directory, which has yet to be reported; also owned by the worker
	isNew     atomic.Bool // see Task.NewData

	heldBy atomic.Pointer[dataHold] // set while the worker waits for it
}

// locate finds the data of a unit, which never changes within a binding.
func (d *dataStore) locate(b *binding, unit kind.Instance) *unitData {
	own, s := &unitData{binding: b, store: d}, b.status(unit)
	if data := s.Data(); data != nil && data.Generation > 0 {
		own.directory.Owner, own.directory.Generation = agentapi.DataOwnerOf(b.kind.String(), unit, data.Set), data.Generation
		own.root, own.recorded = filepath.Join(d.root, own.directory.Name()), s.StartedAt != nil
	}
	return own
}

// path returns Task.DataDir.
func (d *unitData) path() string {
	if d.root == "" {
		return ""
	}
	return filepath.Join(d.root, dataFilesDir)
}

// open is called before each preparation and start. It returns nil once the directory exists, the control plane has recorded it, and
// nothing else uses it.
func (d *unitData) open(*start) error {
	if d.root == "" {
		return nil
	}
	if d.directory.Owner.Member { // other rules hold back a unit for its own earlier bindings
		d.store.awaitEarlierUsers(d, d.directory)
	}
	if d.wanted.Err() != nil {
		return context.Cause(d.wanted)
	}
	empty, err := isEmptyDir(d.path())
	if errors.Is(err, fs.ErrNotExist) {
		if err = d.obtain(); err == nil {
			empty, err = isEmptyDir(d.path())
		}
	}
	if err == nil {
		err = d.record()
	}
	if err != nil && !final(err) {
		d.log.Warn("cannot open the unit's lasting data; returning it to the queue", zap.Error(err))
		rungroup.Sleep(d.wanted, diskInterval)
		return interrupt(unitstate.ReasonDiskError, err.Error())
	}
	if err != nil {
		return err
	}
	_, err = os.Lstat(filepath.Join(d.root, dataNewFile))
	d.recorded = true
	d.isNew.Store(empty || err == nil)
	d.noteClaim(d.unit())
	if d.declined {
		d.declined = false
		d.store.reported.Store(nil)
	}
	return nil
}

// close is called after the worker has finished.
func (d *unitData) close() {
	if d.root != "" {
		d.store.maybeEmpty.Store(d.directory, true)
	}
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

// obtain takes over the missing directory from its previous owner, or creates it unless it has existed before.
func (d *unitData) obtain() error {
	response, err := d.reportOpen(agentapi.DataRequest{Absent: true, Transfers: true})
	if err == nil && response.Transfer != nil {
		if err := d.transfer(response.Transfer); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		response, err = d.reportOpen(agentapi.DataRequest{Absent: true})
	}
	if err != nil {
		return err
	}
	if content, _ := filesIn(d.root); response.Missing || d.recorded || content.surrenderedTo != 0 {
		d.log.Error("the unit's lasting data has vanished", zap.String("dir", d.path()))
		return interrupt(unitstate.ReasonDataMissing, d.path()+" has vanished")
	}
	return d.create()
}

func (d *unitData) create() error {
	owner, _ := json.Marshal(d.directory) // cannot fail
	return d.dir.disk.Write(func() error {
		if err := files.MkdirAll(d.root, 0o700); err != nil {
			return err
		}
		if err := files.ReplacePath(filepath.Join(d.root, dataOwnerFile), owner, 0o600); err != nil {
			return err
		}
		if err := files.ReplacePath(filepath.Join(d.root, dataNewFile), nil, 0o600); err != nil {
			return err
		}
		return files.MkdirAll(d.path(), 0o700)
	})
}

func (d *unitData) reportOpen(request agentapi.DataRequest) (response agentapi.DataResponse, err error) {
	request.Open = &d.directory
	again := func(err error) bool {
		d.awaitRestore(err, nil)
		return true
	}
	err = d.retry(d.wanted, again, func(ctx context.Context) (err error) {
		response, err = d.store.call(ctx, request)
		return err
	})
	if err != nil && !final(err) { // it was canceled
		err = interruptionOf(cmp.Or(context.Cause(d.wanted), err))
	}
	return response, err
}

// interruptionOf returns an error for which final is true.
func interruptionOf(cause error) error {
	if final(cause) {
		return cause
	}
	return interrupt(unitstate.ReasonInterrupted, cause.Error())
}

// mayBeOutdated reports whether a binding has started before, but this machine has not kept it. In that case a restore has brought it back,
// and only the control plane can tell whether its data was given up since.
func (d *unitData) mayBeOutdated() bool { return d.root != "" && !d.dir.has(unitFile) }

// awaitsData reports whether a start was denied because a restored control plane does not know yet where the latest data is.
func awaitsData(err error) bool { return apierrors.HasStatusCause(err, agentapi.DataUnavailableCause) }

// noteReady clears Task.NewData. It is called before readiness is reported, so that data which clients may have used is never new again.
func (a *attempt) noteReady(ready bool) {
	d := a.data
	initialized := ready && d.root != "" && (a.newData || a.adopted)
	if !initialized {
		return
	}
	d.isNew.Store(false)
	if err := removeDurably(d.root, dataNewFile); err != nil {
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
