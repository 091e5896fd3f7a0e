package lastingdata

import (
	"context"
	"encoding/json"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.uber.org/zap"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
	"github.com/keelson-dev/keelson/internal/unit/agents/liveness"
	"github.com/keelson-dev/keelson/store"
)

// dataEpoch records what a restored cluster has learned about lasting data. Its records lack the directories that were created after the
// backup, so they count only once the agents have reported.
//
// Any data may have been given up after the backup, and only the machine with its successor knows. No timeout makes it safe to ignore that
// machine, so the wait for an agent ends only with its report or with the deletion of its object. See dataInUse for the exception.
type dataEpoch struct {
	Cluster uint64 `json:"cluster"`

	// Revision and At are when the restore was noticed. They are zero until then.
	Revision int64     `json:"revision"`
	At       time.Time `json:"at"`

	// Settled means that agents have been heard for a whole timeout. Unheard then has the agents in the backup that have yet to report.
	Settled bool     `json:"settled,omitempty"`
	Unheard []string `json:"unheard,omitempty"`

	newest int64 // the store's revision after the epoch was read
}

// precedes reports whether a generation may be from before the restore. A generation that the store has yet to reach is from a cluster that
// an earlier restore has given higher revisions: see store.RestoreBump.
func (e *dataEpoch) precedes(generation int64) bool {
	return e.Cluster != 0 && (e.Revision == 0 || generation <= e.Revision || generation > e.newest)
}

// awaitingTimeout describes the wait until the epoch is settled. No report shortens it, since the backup may lack agents.
func (e *dataEpoch) awaitingTimeout(timeout time.Duration) string {
	why := fmt.Sprintf("the control plane was restored, and waits out the agents' timeout of %s for agents that the backup lacks", timeout)
	if e.At.IsZero() {
		return why
	}
	return why + ", until about " + e.At.Add(timeout).UTC().Format("15:04:05 MST")
}

func awaitingAgents(unheard []string) string {
	return fmt.Sprintf("the control plane was restored, and the unit's latest data may be on an agent that has not reported since, "+
		"such as %s: start those agents, or delete their objects, after which the unit starts without the data that only they have, "+
		"and they need a token to join again",
		strings.Join(unheard[:min(len(unheard), 3)], ", "))
}

// dataMayHaveMoved reports whether a unit must run on its latest data, and can get that on any machine.
func (d *Keeper) dataMayHaveMoved(unit kind.Instance) bool {
	needs, _ := d.needsWithoutData(unit)
	return needs.Agent == "" && d.dataPins(unit, &needs)
}

func (p *Records) dataEpochKey() []byte { return []byte(fleet.KeyPrefix + "data-epochs/" + p.Resource) }
func (p *Records) dataReportsPrefix() string {
	return fleet.KeyPrefix + "data-reports/" + p.Resource + "/"
}

// readDataEpoch reads nothing in a cluster that was never restored.
func (p *Records) readDataEpoch(ctx context.Context) (e dataEpoch, _ error) {
	cluster := p.RestoredCluster()
	if cluster == 0 {
		return dataEpoch{Settled: true, newest: p.Store.Position().Revision}, nil
	}
	kv, _, err := p.Store.Get(ctx, p.dataEpochKey())
	if json.Unmarshal(kv.Value, &e) != nil || e.Cluster != cluster {
		e = dataEpoch{Cluster: cluster}
	}
	e.newest = p.Store.Position().Revision
	return e, err
}

// Unreported returns the agents whose reports a restored cluster still waits for. It needs no quorum.
func (p *Records) Unreported() []string {
	view, err := p.Store.SerializableView()
	if err != nil { // the control plane's health reports the cause
		return nil
	}
	var e dataEpoch
	if kv, _ := view.Get(p.dataEpochKey()); json.Unmarshal(kv.Value, &e) != nil || e.Cluster != p.RestoredCluster() {
		return nil
	}
	return e.Unheard
}

// PrecedesRestore reports whether a unit or its data is from before a restore.
func (d *Keeper) PrecedesRestore(ctx context.Context, unit kind.Instance) (bool, error) {
	e, err := d.records.readDataEpoch(ctx)
	if err != nil || e.Cluster == 0 {
		return false, err
	}
	if e.Revision == 0 {
		return false, apierrors.NewTooManyRequests("the control plane has just been restored", 1)
	}
	if data := d.Status(unit).Data(); hasGeneration(data) && e.precedes(data.Generation) {
		return true, nil
	}
	key := path.Join("/registry", d.Units.Group, d.Units.Plural, unit.GetNamespace(), unit.GetName())
	kv, found, err := d.Store.Get(ctx, []byte(key)) // the API does not show the revision of a creation
	return found && kv.CreateRevision <= e.Revision, err
}

func (p *Records) noteDataReport(ctx context.Context, name string) error {
	cluster := strconv.FormatUint(p.RestoredCluster(), 10)
	return p.Put(ctx, store.PutRequest{Key: []byte(p.dataReportsPrefix() + name), Value: []byte(cluster)})
}

// Settle maintains the epoch until every agent has reported.
func (p *Records) Settle(ctx context.Context, env fleet.Env, monitor *liveness.Monitor) {
	failures := rungroup.NewFailures(env.Log)
	hearing := &hearing{pool: p.Pool, monitor: monitor}
	for {
		e, err := p.readDataEpoch(ctx)
		if err == nil && e.Settled && len(e.Unheard) == 0 {
			return
		}
		if err == nil {
			err = p.advanceDataEpoch(ctx, env, !e.Settled && hearing.advance(ctx), e)
		}
		failures.Report("follow the reports of lasting data after a restore", err)
		if !rungroup.Sleep(ctx, p.Timeout/4) {
			return
		}
	}
}

func (p *Records) advanceDataEpoch(ctx context.Context, env fleet.Env, heard bool, e dataEpoch) error {
	switch {
	case e.Revision == 0:
		e.Revision, e.At = p.Store.Position().Revision, time.Now()
	case e.Settled || heard:
		unheard, err := p.unheardAgents(ctx, env.Agents.List(), &e)
		if err != nil || (e.Settled && slices.Equal(unheard, e.Unheard)) {
			return err
		}
		if !e.Settled && len(unheard) > 0 {
			env.Log.Warn(
				"after a restore, units with lasting data do not start until these agents have reported, or their objects are deleted",
				zap.String("agents", p.Resource), zap.Int("count", len(unheard)), zap.Strings("names", unheard[:min(len(unheard), 20)]))
		}
		e.Settled, e.Unheard = true, unheard
	default:
		return nil
	}
	value, _ := json.Marshal(e) // cannot fail
	return p.Put(ctx, store.PutRequest{Key: p.dataEpochKey(), Value: value})
}

// unheardAgents returns the agents that may have data, and have not reported in this cluster.
func (p *Records) unheardAgents(ctx context.Context, agents []kind.Instance, e *dataEpoch) (names []string, _ error) {
	prefix := []byte(p.dataReportsPrefix())
	reports, err := p.Store.Range(ctx, store.RangeRequest{Key: prefix, End: store.PrefixEnd(prefix)})
	if err != nil {
		return nil, err
	}
	reported := map[string]bool{}
	for _, kv := range reports.KVs {
		reported[string(kv.Key[len(prefix):])] = string(kv.Value) == strconv.FormatUint(e.Cluster, 10)
	}
	for _, obj := range agents {
		name := obj.GetName()
		_, awaited := slices.BinarySearch(e.Unheard, name)
		mayHaveData := agentapi.HasFeature(obj.GetAnnotations(), agentapi.DataFeature) && !fleet.Ephemeral(obj) &&
			obj.GetAnnotations()[agentapi.RunsAnnotation] != ""
		mustReport := awaited || (!e.Settled && mayHaveData)
		if !reported[name] && mustReport {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names, nil
}

// mayHaveOtherData returns why a unit must not get new data yet: there are orphans, or there may be. After a restore, a machine may have
// data that the unit's record lacks, even if the unit is new: an earlier unit with its name may have been created after the backup.
func (d *Keeper) mayHaveOtherData(ctx context.Context, unit kind.Instance, record *dataRecord) (dataAccess, error) {
	e, err := d.records.readDataEpoch(ctx)
	if err != nil || (record.Current() == nil && mayStartEmpty(unit)) {
		return dataAccess{}, err
	}
	if !e.Settled {
		return dataAccess{why: e.awaitingTimeout(d.Timeout)}, nil
	}
	abandoned := record.Current() // this cluster gives it up, or already has, and so does not need its machine
	if abandoned == nil && record.GivenUpIn == e.Cluster {
		abandoned = record.Find(record.GivenUp)
	}
	unheard := slices.DeleteFunc(e.Unheard, func(name string) bool {
		isElsewhere := d.PerAgent(unit) && name != unit.GetAnnotations()[agentapi.AgentAnnotation]
		return isElsewhere || (abandoned != nil && abandoned.Agent == name)
	})
	if len(unheard) > 0 { // they may have later data than any orphan
		return dataAccess{why: awaitingAgents(unheard)}, nil
	}
	orphans, err := d.orphansOf(ctx, &e, unit, record)
	if len(orphans) == 0 || err != nil {
		return dataAccess{}, err
	}
	return dataAccess{why: d.describeOrphans(unit, orphans), reason: agentapi.DataUndecided}, nil
}
