package agents

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.uber.org/zap"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/store"
)

const awaitingReports = "the control plane was restored, and waits until its agents have reported their data"

// dataEpoch records what a restored cluster has learned about lasting data. Its records lack the directories that were created after the
// backup, so they count only once the agents have reported.
//
// Any data may have been given up after the backup, and only the machine with its successor knows. No time makes that machine's silence
// safe, so the wait for an agent ends only with its report or with the deletion of its object.
type dataEpoch struct {
	Cluster uint64 `json:"cluster"`

	// Revision and At are when the restore was noticed. They are zero until then.
	Revision int64     `json:"revision"`
	At       time.Time `json:"at"`

	// Settled means that agents have been heard for a whole timeout. Unheard then has those of the backup that have yet to report.
	Settled bool     `json:"settled,omitempty"`
	Unheard []string `json:"unheard,omitempty"`

	newest int64 // the store's revision after the epoch was read
}

// precedes reports whether a generation may be from before the restore. One that the store has yet to reach is from a cluster that an
// earlier restore has given higher revisions: see store.RestoreBump.
func (e *dataEpoch) precedes(generation int64) bool {
	return e.Cluster != 0 && (e.Revision == 0 || generation <= e.Revision || generation > e.newest)
}

// holdsBack returns why a unit must not start with a directory yet, or "". mayHaveMoved means that another machine can have a later one.
func (e *dataEpoch) holdsBack(generation int64, mayHaveMoved bool) string {
	switch {
	case !e.precedes(generation):
		return ""
	case !e.Settled:
		return awaitingReports
	case mayHaveMoved && len(e.Unheard) > 0:
		return awaitingAgents(e.Unheard)
	}
	return ""
}

func awaitingAgents(unheard []string) string {
	return fmt.Sprintf("the control plane was restored, and the unit's latest data may be on an agent that has not reported since, "+
		"such as %s: start those agents, or delete their objects", strings.Join(unheard[:min(len(unheard), 3)], ", "))
}

// dataMayHaveMoved reports whether a unit must run on its latest data, and can get that on any machine.
func (d *declared) dataMayHaveMoved(unit kind.Instance) bool {
	needs, _ := d.needsWithoutData(unit)
	return needs.Agent == "" && d.dataPins(unit, &needs)
}

// restoredCluster returns the ID of a cluster that has ever been restored, or 0.
func (p *Pools) restoredCluster() uint64 {
	if at := p.store.Position(); at.Revision >= store.RestoreBump {
		return at.ClusterID
	}
	return 0
}

func (p *pool) dataEpochKey() []byte      { return []byte(keyPrefix + "data-epochs/" + p.resource) }
func (p *pool) dataReportsPrefix() string { return keyPrefix + "data-reports/" + p.resource + "/" }

// readDataEpoch reads nothing in a cluster that was never restored.
func (p *pool) readDataEpoch(ctx context.Context) (e dataEpoch, _ error) {
	cluster := p.pools.restoredCluster()
	if cluster == 0 {
		return dataEpoch{Settled: true}, nil
	}
	kv, _, err := p.pools.store.Get(ctx, p.dataEpochKey())
	if json.Unmarshal(kv.Value, &e) != nil || e.Cluster != cluster {
		e = dataEpoch{Cluster: cluster}
	}
	e.newest = p.pools.store.Position().Revision
	return e, err
}

// Unreported returns the agents whose reports of data a restored cluster still waits for, each as KIND/NAME. It needs no quorum.
func (p *Pools) Unreported() (agents []string) {
	for _, each := range p.all {
		view, err := p.store.SerializableView()
		if err != nil { // the control plane's health says why
			return nil
		}
		var e dataEpoch
		if kv, _ := view.Get(each.dataEpochKey()); json.Unmarshal(kv.Value, &e) != nil || e.Cluster != p.restoredCluster() {
			continue
		}
		for _, name := range e.Unheard {
			agents = append(agents, each.Kind.Singular+"/"+name)
		}
	}
	return agents
}

func (p *pool) noteDataReport(ctx context.Context, name string) error {
	cluster := strconv.FormatUint(p.pools.restoredCluster(), 10)
	return p.put(ctx, store.PutRequest{Key: []byte(p.dataReportsPrefix() + name), Value: []byte(cluster)})
}

// settleData maintains the epoch until every agent has reported.
func (r *lifecycle) settleData(ctx context.Context) {
	failures := rungroup.NewFailures(r.log)
	for {
		e, err := r.readDataEpoch(ctx)
		if err == nil && e.Settled && len(e.Unheard) == 0 {
			return
		}
		if err == nil {
			err = r.advanceDataEpoch(ctx, e)
		}
		failures.Report("follow the reports of lasting data after a restore", err)
		if !rungroup.Sleep(ctx, r.Timeout/4) {
			return
		}
	}
}

func (r *lifecycle) advanceDataEpoch(ctx context.Context, e dataEpoch) error {
	switch {
	case e.Revision == 0:
		e.Revision, e.At = r.pools.store.Position().Revision, time.Now()
	case e.Settled || r.heartbeats.untilTrusted(time.Now()) == 0:
		unheard, err := r.unheardAgents(ctx, &e)
		if err != nil || e.Settled && slices.Equal(unheard, e.Unheard) {
			return err
		}
		if !e.Settled && len(unheard) > 0 {
			r.log.Warn("after a restore, units with lasting data do not start until these agents have reported, or their objects are deleted",
				zap.String("agents", r.resource), zap.Int("count", len(unheard)), zap.Strings("names", unheard[:min(len(unheard), 20)]))
		}
		e.Settled, e.Unheard = true, unheard
	default:
		return nil
	}
	value, _ := json.Marshal(e) // cannot fail
	return r.put(ctx, store.PutRequest{Key: r.dataEpochKey(), Value: value})
}

// unheardAgents returns the agents that may have data, and have not reported in this cluster.
func (r *lifecycle) unheardAgents(ctx context.Context, e *dataEpoch) (names []string, _ error) {
	prefix := []byte(r.dataReportsPrefix())
	reports, err := r.pools.store.Range(ctx, store.RangeRequest{Key: prefix, End: store.PrefixEnd(prefix)})
	if err != nil {
		return nil, err
	}
	reported := map[string]bool{}
	for _, kv := range reports.KVs {
		reported[string(kv.Key[len(prefix):])] = string(kv.Value) == strconv.FormatUint(e.Cluster, 10)
	}
	for _, obj := range r.agents.List() {
		name := obj.GetName()
		_, awaited := slices.BinarySearch(e.Unheard, name)
		mayHaveData := agentapi.HasFeature(obj.GetAnnotations(), agentapi.DataFeature) && !ephemeral(obj) &&
			obj.GetAnnotations()[agentapi.RunsAnnotation] != ""
		if !reported[name] && (awaited || !e.Settled && mayHaveData) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names, nil
}

// mayHaveUnknownData returns why a unit must not get new data yet, or "".
func (d *declared) mayHaveUnknownData(ctx context.Context, unit kind.Instance, record *dataRecord) (why string, _ error) {
	e, err := d.readDataEpoch(ctx)
	if err != nil {
		return "", err
	}
	abandoned := record.Current() // this cluster gives it up, or has, and so does without its machine
	if abandoned == nil && record.GivenUpIn == e.Cluster {
		abandoned = record.Find(record.GivenUp)
	}
	unheard := slices.DeleteFunc(e.Unheard, func(name string) bool { return abandoned != nil && abandoned.Agent == name })
	if e.Settled && len(unheard) == 0 {
		return "", nil
	}
	created, err := d.ownerCreated(ctx, unit, record.Owner)
	switch {
	case err != nil || e.Revision != 0 && created.After(e.At):
		return "", err
	case !e.Settled:
		return awaitingReports, nil
	}
	return awaitingAgents(unheard), nil
}

// ownerCreated returns when a unit, or a member's set, was created. It is the zero time if that is unknown.
func (d *declared) ownerCreated(ctx context.Context, unit kind.Instance, owner agentapi.DataOwner) (time.Time, error) {
	if !owner.Member {
		return unit.GetCreationTimestamp().Time, nil
	}
	set, err := d.setOfOwner(ctx, owner)
	if set == nil {
		return time.Time{}, err
	}
	return set.GetCreationTimestamp().Time, nil
}

// setOfOwner returns the set of a member, or nil.
func (d *declared) setOfOwner(ctx context.Context, owner agentapi.DataOwner) (kind.Instance, error) {
	name := agentapi.SetOfName(owner.Name)
	if d.sets == nil || name == "" {
		return nil, nil
	}
	set, err := client.For(d.pools.client, kind.Untyped(d.sets.Kind())).Get(ctx, owner.Namespace, name)
	if apierrors.IsNotFound(err) || err == nil && set.GetUID() != owner.UID {
		return nil, nil
	}
	return set, err
}
