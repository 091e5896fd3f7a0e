package problems

import (
	"cmp"
	"encoding/json"
	"slices"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// Kinds lists the kinds whose objects are judged.
type Kinds struct {
	Machines []*kind.Kind // of agents, and nodes
	Units    []agent.Units[kind.Instance]
	Others   []*kind.Kind // pods, their workloads, and kinds that are judged by their conditions
	Rest     []*kind.Kind // of which only deletions are judged

	// TenantSets are the kinds of sets for which SetUnavailable is a warning, unless a machine is its cause.
	TenantSets []*kind.Kind

	Custom func() []*kind.Kind // those of the current CRDs, which are judged like Others; may be nil
}

func (k *Kinds) custom() []*kind.Kind {
	if k.Custom == nil {
		return nil
	}
	return k.Custom()
}

// The indexes of sources.
const (
	byOwner = "problems-by-owner" // the UID of a unit's controller, or of a record's set
	byAgent = "problems-by-agent"
	byName  = "problems-by-name" // the key of a record's unit

	byStopping = "problems-by-stopping" // the namespace of a pod or unit that stops with a long grace period, and ""
)

// table has the current objects of a source. An Informer is one.
type table interface {
	Get(namespace, name string) (kind.Instance, bool)
	ByIndex(index, value string) []kind.Instance
}

// source is a selection of objects, and their judge.
type source struct {
	kind      *kind.Kind
	selection controller.InformerConfig
	indexes   map[string]func(kind.Instance) []string
	judge     func(obj kind.Instance, now time.Time) []finding

	// affected returns the objects of other sources whose findings a change may alter. old or obj is nil for a creation or a deletion.
	affected func(old, obj kind.Instance) []ref

	// volatile means that findings also depend on the time or on other objects, so an object that has any is judged at each round.
	volatile bool

	onlyDeleted bool // no other object can have findings

	table     table
	available func() bool // whether table is complete
}

// ref is an object of a source.
type ref struct {
	source *source
	key    controller.Key
}

func (s *source) get(namespace, name string) (kind.Instance, bool) {
	if s == nil {
		return nil, false
	}
	return s.table.Get(namespace, name)
}

// concerns reports whether an object, which may be nil, needs to be judged.
func (s *source) concerns(obj kind.Instance) bool {
	return obj != nil && (!s.onlyDeleted || obj.GetDeletionTimestamp() != nil)
}

func (s *source) refs(index, value string) (all []ref) {
	for _, obj := range s.table.ByIndex(index, value) {
		all = append(all, ref{source: s, key: controller.KeyOf(obj)})
	}
	return all
}

// sources connects the judges with the objects that they need. The caller sets table and available of each in all.
type sources struct {
	all      []*source
	machines []*source
	units    map[string]*unitSources // by resource
	records  *source                 // of lasting data; nil without units
	drains   *source                 // nil without machines

	round roundCache
}

// roundCache holds what the judges of many objects derive from the same other objects. Without it, a round would cost the product of the
// two. It is valid for one round.
type roundCache struct {
	stopping map[string]*stoppingUnits // by namespace
	sets     map[types.UID]*anySet
}

func newRoundCache() roundCache {
	return roundCache{stopping: map[string]*stoppingUnits{}, sets: map[types.UID]*anySet{}}
}

func (c roundCache) asSet(obj kind.Instance) *anySet {
	if c.sets[obj.GetUID()] == nil {
		c.sets[obj.GetUID()] = asSet(obj)
	}
	return c.sets[obj.GetUID()]
}

// unitSources holds the sources of one kind of units.
type unitSources struct {
	units, sets *source // sets may be nil
	status      func(unit any) *agent.UnitStatus
	ofTenants   bool // see Kinds.TenantSets
}

func newSources(kinds Kinds) *sources {
	s := &sources{units: map[string]*unitSources{}, round: newRoundCache()}
	for _, k := range kinds.Machines {
		s.addMachines(k)
	}
	if len(kinds.Machines) > 0 {
		s.drains = s.add(&source{kind: kind.Lease.Kind(), selection: leasesWith(agentapi.EvacuateLabel), judge: s.judgeDrain})
	}
	for _, declared := range kinds.Units {
		s.addUnits(declared, slices.Contains(kinds.TenantSets, declared.Sets))
	}
	if len(s.units) > 0 {
		s.addRecords()
	}
	for _, k := range kinds.Others {
		s.add(s.other(k))
	}
	for _, k := range kinds.Rest {
		s.add(&source{kind: k, onlyDeleted: true})
	}
	for _, each := range s.all {
		if each.selection.LabelSelector == "" { // the others have records
			s.withDeletions(each)
		}
	}
	return s
}

// other returns the source for one of Kinds.Others.
func (s *sources) other(k *kind.Kind) *source {
	other := &source{kind: k, volatile: k.Is(kind.Pod.Kind())}
	if other.volatile {
		other.indexes = map[string]func(kind.Instance) []string{byStopping: stoppingKeys}
	}
	other.judge = func(obj kind.Instance, now time.Time) []finding {
		if pod, isPod := obj.(*corev1.Pod); isPod {
			return judgePod(refer(k, obj), pod, now)
		}
		if obj.GetDeletionTimestamp() != nil {
			return nil
		}
		if findings := judgeConditions(refer(k, obj), conditionsOf(obj)); len(findings) > 0 {
			return findings
		}
		return judgeWorkload(refer(k, obj), workloadOf(obj), func() *stoppingUnits { return s.stoppingIn(obj.GetNamespace(), now) })
	}
	return other
}

func (s *sources) add(added *source) *source {
	s.all = append(s.all, added)
	return added
}

func leasesWith(label string) controller.InformerConfig {
	return controller.InformerConfig{Namespace: agentapi.LeaseNamespace, LabelSelector: label + "=true"}
}

func (s *sources) addMachines(k *kind.Kind) {
	machines := s.add(&source{kind: k})
	s.machines = append(s.machines, machines)
	machines.judge = func(obj kind.Instance, now time.Time) []finding {
		return judgeMachine(k, obj, func() []string { return s.dataOwnersOn(obj.GetName()) }, now)
	}
	machines.affected = func(old, obj kind.Instance) []ref {
		if old != nil && obj != nil {
			return nil
		}
		id := agentapi.ID{Resource: k.String(), Name: cmp.Or(obj, old).GetName()}
		return []ref{{source: s.drains, key: controller.Key{Namespace: agentapi.LeaseNamespace, Name: id.DrainLease()}}}
	}
}

func (s *sources) judgeDrain(record kind.Instance, _ time.Time) []finding {
	for _, machines := range s.machines {
		name, matches := agentapi.NameOfDrainLease(record.GetName(), machines.kind.String())
		if _, exists := machines.get("", name); matches && !exists && machines.available() {
			return []finding{drainedName(machines.kind, name)}
		}
	}
	return nil
}

func (s *sources) addUnits(declared agent.Units[kind.Instance], ofTenants bool) {
	k := declared.Kind.Kind()
	status, err := agentapi.LocateStatus[agent.UnitStatus](k.GoType())
	if err != nil || s.units[k.String()] != nil { // a control plane rejects the first, and several pools can run one kind
		return
	}
	u := &unitSources{status: status, ofTenants: ofTenants, units: s.add(&source{kind: k, volatile: true})}
	s.units[k.String()] = u
	u.units.judge = func(unit kind.Instance, now time.Time) []finding { return judgeUnit(refer(k, unit), status(unit), now) }
	u.units.affected = func(old, unit kind.Instance) (all []ref) {
		for _, version := range []kind.Instance{old, unit} {
			if version == nil {
				continue
			}
			if owner := metav1.GetControllerOfNoCopy(version); owner != nil && u.sets != nil && owner.Kind == declared.Sets.Name {
				all = append(all, ref{source: u.sets, key: controller.Key{Namespace: version.GetNamespace(), Name: owner.Name}})
			}
			if status(version).Data() != nil {
				all = append(all, s.records.refs(byName, controller.KeyOf(version).String())...)
			}
		}
		return all
	}
	u.units.indexes = map[string]func(kind.Instance) []string{byStopping: stoppingKeys}
	if declared.Sets == nil {
		return
	}
	u.units.indexes[byOwner] = func(unit kind.Instance) []string {
		if owner := metav1.GetControllerOfNoCopy(unit); owner != nil {
			return []string{string(owner.UID)}
		}
		return nil
	}
	u.sets = s.add(&source{kind: declared.Sets, volatile: true, judge: u.judgeSet})
	u.sets.affected = func(old, set kind.Instance) []ref {
		sameSpec := old != nil && set != nil && old.GetGeneration() == set.GetGeneration() && old.GetUID() == set.GetUID()
		if sameSpec {
			return nil
		}
		return s.records.refs(byOwner, string(cmp.Or(old, set).GetUID()))
	}
}

func (u *unitSources) dataOwner(unit kind.Instance) agentapi.DataOwner {
	set := types.UID(unit.GetAnnotations()[agentapi.MemberAnnotation])
	if data := u.status(unit).Data(); data != nil {
		set = data.Set
	}
	return agentapi.DataOwnerOf(u.units.kind.String(), unit, set)
}

func (u *unitSources) judgeSet(obj kind.Instance, now time.Time) []finding {
	owned := func() []kind.Instance { return u.units.table.ByIndex(byOwner, string(obj.GetUID())) }
	units := func() (all []*agent.UnitStatus) {
		for _, unit := range owned() {
			all = append(all, u.status(unit))
		}
		return all
	}
	object, set := refer(u.sets.kind, obj), asSet(obj)
	findings := append(judgeSet(object, set, units, now), judgeReplacements(object, set, owned, u.status, now)...)
	for i, f := range findings {
		if u.ofTenants && f.Cause == SetUnavailable {
			findings[i] = blame(f, units())
		}
	}
	return findings
}

// asSet relies on the control plane, which accepts only kinds of sets that convert.
func asSet(obj kind.Instance) *anySet {
	set := &anySet{}
	if data, err := json.Marshal(obj); err == nil {
		_ = json.Unmarshal(data, set)
	}
	return set
}

func recordOf(obj kind.Instance) *agentapi.DataRecord {
	lease, _ := obj.(*coordinationv1.Lease)
	return cmp.Or(agentapi.DataRecordOf(lease), &agentapi.DataRecord{})
}

func agentsOf(record kind.Instance) (names []string) {
	for _, c := range recordOf(record).Copies {
		names = append(names, c.Agent)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func (s *sources) addRecords() {
	s.records = s.add(&source{kind: kind.Lease.Kind(), selection: leasesWith(agentapi.DataLabel), judge: s.judgeRecord})
	s.records.indexes = map[string]func(kind.Instance) []string{
		byAgent: agentsOf,
		byName: func(record kind.Instance) []string {
			owner := recordOf(record).Owner
			return []string{controller.Key{Namespace: owner.Namespace, Name: owner.Name}.String()}
		},
		byOwner: func(record kind.Instance) []string {
			if set := recordOf(record).Set(); set.UID != "" {
				return []string{string(set.UID)}
			}
			return nil
		},
	}
	s.records.affected = func(old, record kind.Instance) (all []ref) {
		for _, name := range slices.Concat(agentsOf(old), agentsOf(record)) {
			for _, machines := range s.machines {
				all = append(all, ref{source: machines, key: controller.Key{Name: name}})
			}
		}
		return all
	}
}

// judgeRecord reports data as unowned only if it knows all units and sets.
func (s *sources) judgeRecord(obj kind.Instance, _ time.Time) []finding {
	record := recordOf(obj)
	owner, u := record.Owner, s.units[record.Owner.Resource]
	isSynced := u != nil && u.units.available() && (u.sets == nil || u.sets.available())
	if !isSynced {
		return nil
	}
	o := &dataOwnership{record: record, object: ObjectOf(u.units.kind, owner.Namespace, owner.Name)}
	o.perAgent = record.PerAgent != nil || record.Claimed
	if unit, exists := u.units.get(owner.Namespace, owner.Name); exists && u.dataOwner(unit) == owner {
		o.holders.HasUnit, o.status = true, *cmp.Or(u.status(unit).Data(), &agent.DataStatus{})
	} else if exists && (owner.Member || !record.Existed) { // the others are about to be removed
		o.shadowed = cmp.Or(u.status(unit).Data(), &agent.DataStatus{}).Created
	}
	if obj, exists := u.sets.get(owner.Namespace, record.Set().Name); exists && obj.GetUID() == record.Set().UID {
		spec := s.round.asSet(obj).Spec
		o.holders.HasSet, o.holders.Replicas = true, int(*cmp.Or(spec.Replicas, new(int32(1))))
		o.perAgent = o.perAgent || spec.PerAgent
	}
	return judgeData(o)
}

// dataOwnersOn describes the owners of the lasting data on an agent's machine.
func (s *sources) dataOwnersOn(agentName string) (owners []string) {
	if s.records == nil {
		return nil
	}
	for _, obj := range s.records.table.ByIndex(byAgent, agentName) {
		if record := recordOf(obj); keepsDataOn(record, agentName) {
			owners = append(owners, record.Owner.Describe()+" on "+agentName)
		}
	}
	slices.Sort(owners)
	return owners
}
