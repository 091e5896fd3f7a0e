package agent

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/conn/undecodable"
	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// The results of bindings that are gone are in DataDir/results, one on a line. A file that has reached the limit replaces the earlier one.
const (
	resultsDir         = "results"
	latestResultsFile  = "latest.jsonl"
	earlierResultsFile = "earlier.jsonl"
	maxResultsBytes    = 4 << 20
)

// results tells a restored control plane how the jobs on this machine have ended, so that it does not repeat them. A result is in the
// outcomeFile of its binding, and then in resultsDir. It is safe for concurrent use.
type results struct {
	agent     *Agent
	appending chan struct{} // holds a value while a file changes

	sending  chan struct{} // holds a value while the following fields are in use
	loadedIn uint64        // the restored cluster for which the files were read
	unsent   []agentapi.Result

	mu   sync.Mutex
	late []agentapi.Result // of the runs that have ended since a restore
}

func newResults(a *Agent) *results {
	return &results{agent: a, appending: make(chan struct{}, 1), sending: make(chan struct{}, 1)}
}

// resultOf returns nil unless an outcome ends a job. A set replaces its other units whatever their outcome.
func (b *binding) resultOf(o *outcome) *agentapi.Result {
	unit := b.unit()
	if own := b.written.Load(); own != nil && revisionOf(*own) > revisionOf(unit) {
		unit = *own
	}
	ended, inArray := o.Phase == Succeeded || o.Phase == Failed, agentapi.InArray(unit.GetAnnotations())
	isJob := !inSet(unit) || inArray
	if !ended || !isJob || undecodable.Is(unit) {
		return nil
	}

	unit = b.kind.Copy(unit)
	_ = o.apply(unit, b.status(unit)) // cannot fail
	result := &agentapi.Result{}
	data, _ := json.Marshal(unit)    // it was decoded from JSON
	_ = json.Unmarshal(data, result) // for the status
	result.Resource, result.APIVersion = b.kind.String(), b.kind.APIVersion()
	result.Namespace, result.Name, result.UID = b.key.Namespace, b.key.Name, unit.GetUID()
	if owner := controller.OwnerOf(unit); inArray && owner != nil {
		result.Array = owner.UID
	}
	return result
}

// noteSaved queues the result of a binding that a restored control plane may lack. result may be nil.
func (r *results) noteSaved(b *binding, result *agentapi.Result) {
	if result == nil || b.confirmedIn.Load() == b.link.restored.Load() {
		return
	}
	r.mu.Lock()
	r.late = append(r.late, *result)
	r.mu.Unlock()
	rungroup.Notify(b.link.runsChanged)
}

// keep copies the result from the directory of a binding that is about to be removed.
func (r *results) keep(binding stateDir) {
	var o outcome
	if !binding.Load(outcomeFile, &o) || o.Result == nil {
		return
	}
	line, _ := json.Marshal(o.Result) // it was decoded from JSON
	r.appending <- struct{}{}
	defer func() { <-r.appending }()
	if err := r.agent.disk.Write(func() error { return r.appendLine(line) }); err != nil {
		r.agent.cfg.Logger.Warn("cannot keep the result of a unit, so a restore could repeat it", zap.Error(err))
	}
}

func (r *results) path(name string) string {
	return filepath.Join(r.agent.cfg.DataDir, resultsDir, name)
}

func (r *results) appendLine(line []byte) error {
	latest := r.path(latestResultsFile)
	info, err := os.Stat(latest)
	if err != nil {
		err = files.MkdirAll(r.path(""), 0o700)
	} else if info.Size() >= maxResultsBytes {
		err = files.Rename(latest, r.path(earlierResultsFile))
	}
	if err != nil {
		return err
	}

	f, err := files.OpenFile(latest, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(append([]byte("\n"), line...)) // a line that a crash has cut off does not spoil the next
	return errors.Join(err, f.Sync(), f.Close())
}

// report returns nil once a restored cluster has been told all results. cluster is 0 if there was no restore.
func (r *results) report(ctx context.Context, cluster uint64) error {
	if cluster == 0 {
		return nil
	}
	r.sending <- struct{}{}
	defer func() { <-r.sending }()
	if r.loadedIn != cluster {
		r.loadedIn, r.unsent = cluster, r.load()
	}
	r.mu.Lock()
	r.unsent, r.late = append(r.unsent, r.late...), nil
	r.mu.Unlock()

	for len(r.unsent) > 0 {
		batch := firstBatch(r.unsent)
		if _, err := r.agent.link.askAboutRuns(ctx, agentapi.RunsRequest{Results: batch}); err != nil && !denied(err) {
			return err
		}
		r.unsent = r.unsent[len(batch):]
	}
	r.unsent = nil
	return nil
}

// load reads the places in the order in which a result passes through them, so that it misses none that is moving.
func (r *results) load() (all []agentapi.Result) {
	for _, s := range r.agent.supervisors {
		for _, binding := range s.savedBindings() {
			var o outcome
			if s.dirOf(binding).Load(outcomeFile, &o) && o.Result != nil {
				all = append(all, *o.Result)
			}
		}
	}

	r.appending <- struct{}{}
	defer func() { <-r.appending }()
	for _, name := range []string{latestResultsFile, earlierResultsFile} {
		content, _ := os.ReadFile(r.path(name)) // it need not exist
		for _, line := range slices.Backward(bytes.Split(content, []byte("\n"))) {
			var result agentapi.Result
			if json.Unmarshal(line, &result) == nil {
				all = append(all, result)
			}
		}
	}
	return all
}

// firstBatch returns the results that fit into one request, and at least one.
func firstBatch(all []agentapi.Result) []agentapi.Result {
	size := 0
	for i, result := range all {
		size += len(result.Status)
		if i == agentapi.MaxResults || (i > 0 && size > agentapi.MaxHeldBytes/2) {
			return all[:i]
		}
	}
	return all
}
