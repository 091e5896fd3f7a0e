package agent

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/collection/syncmap"
	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// dataStore reports the machine's lasting data once per session, and removes data when the control plane orders it to. Nothing else removes
// data. An agent without data sends no request, except after a restore.
type dataStore struct {
	agent *Agent
	root  string
	wake  chan struct{}
	ack   atomic.Pointer[agentapi.Acknowledgment] // the latest acknowledgment that has requested something

	reported atomic.Pointer[agentapi.Acknowledgment] // the acknowledgment after which the last report was sent

	naming     chan struct{} // see lockNames
	maybeEmpty syncmap.Map   // the directories that reportEmpty has yet to look at
	holds      syncmap.Map   // a *dataHold by the name of a directory
}

func (a *Agent) addDataStore() (err error) {
	a.data = &dataStore{agent: a, wake: make(chan struct{}, 1), naming: make(chan struct{}, 1)}
	a.results = newResults(a)
	a.data.root, err = filepath.Abs(filepath.Join(a.cfg.DataDir, "data"))
	return err
}

// acknowledged is called after each heartbeat, so heartbeats also pace the retries.
func (d *dataStore) acknowledged(ack agentapi.Acknowledgment) {
	due := ack.RemoveData || d.reportDue(&ack)
	for range d.maybeEmpty.Range {
		due = true
		break
	}
	if due {
		d.ack.Store(new(ack))
		rungroup.Notify(d.wake)
	}
}

func (d *dataStore) reportDue(ack *agentapi.Acknowledgment) bool {
	last := d.reported.Load()
	return last == nil || last.Session != ack.Session || last.Restored != ack.Restored
}

func (d *dataStore) run(ctx context.Context) error {
	failures := rungroup.NewFailures(d.agent.cfg.Logger)
	failures.Report("remove interrupted imports of lasting data", d.removeStaged())
	for await(ctx, d.wake) {
		ack := d.ack.Load()
		if d.reportDue(ack) {
			failures.Report("report the lasting data", d.report(ctx, ack))
		}
		if ack.RemoveData {
			failures.Report("remove lasting data", d.removeOrdered(ctx))
		}
		if !d.reportDue(ack) { // a restored control plane first learns which directories are owned
			failures.Report("report empty directories of lasting data", d.reportEmpty(ctx))
		}
	}
	return nil
}

func (d *dataStore) report(ctx context.Context, ack *agentapi.Acknowledgment) error {
	if err := d.agent.results.report(ctx, ack.Restored); err != nil { // the control plane waits only for the report of the data
		return err
	}
	defer d.lockNames()()
	found, surrendered, err := d.scan()
	var names []string
	if ack.Restored != 0 && len(found)+len(surrendered) < agentapi.MaxReportedData {
		names = make([]string, len(found))
		for i, dir := range found {
			names[i] = dir.Name()
		}
		for _, dir := range surrendered {
			names = append(names, dir.Name())
		}
	}
	for batch := range slices.Chunk(surrendered, agentapi.MaxDataBatch) {
		if _, err := d.call(ctx, agentapi.DataRequest{Surrendered: batch}); err != nil {
			return err
		}
	}
	for more := len(found) > 0 || ack.Restored != 0; more && err == nil; {
		n := min(len(found), agentapi.MaxDataBatch)
		request := agentapi.DataRequest{Found: found[:n]}
		if more = n < len(found); !more {
			request.Complete, request.Names = true, names
		}
		_, err = d.call(ctx, request)
		found = found[n:]
	}
	if err == nil {
		d.reported.Store(ack)
	}
	return err
}

// scan returns the directories to report. If there are too many, it prefers those of members, and then the latest.
func (d *dataStore) scan() (found []agentapi.DataDirectory, surrendered []agentapi.SurrenderedData, _ error) {
	entries, err := os.ReadDir(d.root)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, nil, err
	}
	for _, e := range entries {
		dir, ok := d.identify(e.Name())
		if !ok {
			continue
		}
		d.maybeEmpty.Store(dir, true)
		if content, err := filesIn(filepath.Join(d.root, e.Name())); content.surrenderedTo != 0 {
			surrendered = append(surrendered, agentapi.SurrenderedData{DataDirectory: dir, To: content.surrenderedTo})
		} else if err == nil {
			found = append(found, dir)
		}
	}
	rank := map[bool]int{true: 0, false: 1}
	slices.SortFunc(found, func(a, b agentapi.DataDirectory) int {
		return cmp.Or(cmp.Compare(rank[a.Owner.Member], rank[b.Owner.Member]), cmp.Compare(b.Generation, a.Generation))
	})
	if len(found) > agentapi.MaxReportedData {
		d.agent.cfg.Logger.Warn("reporting only a part of the lasting data", zap.Int("directories", len(found)))
	}
	return found[:min(len(found), agentapi.MaxReportedData)], surrendered, nil
}

// reportEmpty reports a batch of the directories that units have left without a file.
func (d *dataStore) reportEmpty(ctx context.Context) error {
	defer d.lockNames()()
	var empty []agentapi.DataDirectory
	for key := range d.maybeEmpty.Range {
		dir := key.(agentapi.DataDirectory)
		d.maybeEmpty.Delete(dir)
		switch {
		case !d.isEmpty(dir) || d.hasWorker(dir): // the worker adds it again when it finishes
		case len(empty) == agentapi.MaxDataBatch || d.inUse(dir):
			defer d.maybeEmpty.Store(dir, true) // after the iteration
		default:
			empty = append(empty, dir)
		}
	}
	if len(empty) == 0 {
		return nil
	}
	_, err := d.call(ctx, agentapi.DataRequest{Empty: empty})
	if err != nil {
		for _, dir := range empty {
			d.maybeEmpty.Store(dir, true)
		}
	}
	return err
}

// isEmpty reports whether a directory exists and contains only the entries that the agent has created.
func (d *dataStore) isEmpty(dir agentapi.DataDirectory) bool {
	path := filepath.Join(d.root, dir.Name())
	entries, err := os.ReadDir(path)
	return err == nil && !slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
		if e.Name() == dataFilesDir {
			empty, _ := isEmptyDir(filepath.Join(path, dataFilesDir)) // false after an error
			return !empty
		}
		return e.Name() != dataOwnerFile && e.Name() != dataNewFile && e.Name() != dataWriterFile
	})
}

// removeOrdered carries out the removal orders whose directories are not in use. The other orders are repeated.
func (d *dataStore) removeOrdered(ctx context.Context) error {
	response, err := d.call(ctx, agentapi.DataRequest{})
	if err != nil {
		return err
	}
	var removed []agentapi.DataDirectory
	var errs []error
	for _, dir := range response.Remove {
		if ctx.Err() != nil || d.inUse(dir) {
			continue
		}
		h := d.hold(dir.Name())
		if h == nil {
			continue
		}
		err := d.remove(dir)
		h.release()
		if err != nil {
			errs = append(errs, err)
			continue
		}
		d.agent.cfg.Logger.Info("removed lasting data", zap.String("id", dir.Name()), zap.Any("owner", dir.Owner))
		removed = append(removed, dir)
	}
	if len(removed) > 0 {
		_, err = d.call(ctx, agentapi.DataRequest{Removed: removed})
	}
	return errors.Join(errors.Join(errs...), err)
}

// inUse reports whether a unit may still be using a directory.
func (d *dataStore) inUse(dir agentapi.DataDirectory) bool {
	return d.mayHaveLeftovers(dir) || d.hasWorker(dir)
}

// mayHaveLeftovers reports whether something that has no worker may be using a directory.
func (d *dataStore) mayHaveLeftovers(dir agentapi.DataDirectory) bool {
	a := d.agent
	if s := a.engine.sweep.Load(); !s.done || len(s.remaining) > 0 {
		return true
	}
	s := a.supervisorOf(dir.Owner.Resource)
	if s == nil {
		return false
	}
	return !s.synced.isSet() ||
		slices.ContainsFunc(a.leftovers, func(l *leftover) bool { return l.unit.Name == ownerName(s.kind, dir) && !l.closed.isSet() })
}

func (d *dataStore) hasWorker(dir agentapi.DataDirectory) bool {
	s := d.agent.supervisorOf(dir.Owner.Resource)
	return s != nil && s.find(func(w *worker) bool { return w.data.directory == dir && !w.finished.isSet() }) != nil
}

// ownerName returns the name that the processes of a directory's unit are recorded with.
func ownerName(k *kind.Kind, dir agentapi.DataDirectory) string {
	return k.Singular + " " + controller.Key{Namespace: dir.Owner.Namespace, Name: dir.Owner.Name}.String()
}

// awaitEarlierUsers waits for the other units that use a directory, however long they take. A force-deleted unit may still be stopping, and
// a unit's processes or containers may have outlived a crash of the agent.
func (d *dataStore) awaitEarlierUsers(own *unitData, dir agentapi.DataDirectory) {
	s := d.agent.supervisorOf(own.kind.String())
	for _, other := range *s.workers.Load() {
		if other.data != own && other.data.directory == dir { // after a restore, an earlier user can have the greater fence
			await(own.wanted, other.finished.done)
		}
	}
	for _, l := range d.agent.leftovers {
		if l.unit.Name == ownerName(s.kind, dir) {
			await(own.wanted, l.closed.done)
		}
	}
	if s.backend != nil && !own.recorded {
		d.agent.engine.awaitSwept("", own.wanted.Done()) // the ID of a run does not identify its member
	}
}

func (d *dataStore) remove(dir agentapi.DataDirectory) error {
	path := filepath.Join(d.root, dir.Name())
	if err := retireData(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return files.RemoveAll(path)
}

// retireData renames the files of a directory, so that a crash during their removal leaves no partial data that a unit would consider
// complete.
func retireData(path string) error {
	content, err := filesIn(path)
	if err != nil {
		return err
	}
	return content.rename("removed")
}

func (d *dataStore) call(ctx context.Context, request agentapi.DataRequest) (response agentapi.DataResponse, _ error) {
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	body, _ := json.Marshal(request) // cannot fail
	result, err := d.agent.Client().Do(ctx, &client.Request{
		Verb: client.Create, Kind: d.agent.kind, Name: d.agent.id.Name, Subresource: agentapi.DataSubresource, Call: &kind.Call{Body: body},
	})
	if err != nil {
		return response, err
	}
	defer func() { _ = result.Body.Close() }()
	err = json.NewDecoder(result.Body).Decode(&response)
	return response, err
}
