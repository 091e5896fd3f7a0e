package lastingdata

import (
	"fmt"
	"slices"
	"strings"

	coordinationv1 "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/collection/shortlist"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitset"
)

// maxNamedIDs limits the directories in a warning.
const maxNamedIDs = 7

// DeletionWarnings describes what happens to the data of a set that is being deleted.
func (d *Keeper) DeletionWarnings(set kind.Instance, options *metav1.DeleteOptions) []string {
	outlives := unitset.IsOrdered(set) || unitset.IsPerAgent(set) || unitset.PinsReplicas(set)
	hasData := slices.ContainsFunc(d.recordsNamed(set), func(lease *coordinationv1.Lease) bool {
		r := agentapi.DataRecordOf(lease)
		isOwn := r.Set().UID == set.GetUID() || (r.ReplicaOf != nil && r.ReplicaOf.UID == set.GetUID())
		return isOwn && slices.ContainsFunc(r.Copies, r.Intact)
	})
	switch {
	case !hasData && (outlives || !d.Sets.TemplateNeeds(set).Data.Keep):
		return nil
	case orphans(set, options) && !unitset.IsOrdered(set):
		return []string{"the set's units keep their lasting data, and a new set with its name does not get it"}
	case outlives:
		const text = `the set's lasting data stays, and an ordered or perAgent set with its name waits for %s; "data remove" frees the space`
		return []string{fmt.Sprintf(text, d.setCommands(set.GetNamespace(), set.GetName()))}
	}
	return []string{`the lasting data of the set is removed with its units, so "data adopt" cannot give it to a new set`}
}

// AgentDeletionWarnings names the data on the machine of an agent whose object is being deleted. It omits that of idle replicas.
func (p *Records) AgentDeletionWarnings(agentName string) (warnings []string) {
	var current, unused []string
	for _, lease := range p.indexedData(p.dataByAgent(), agentName) {
		r := agentapi.DataRecordOf(lease)
		kept := func(c agentapi.DataCopy) bool { return c.Agent == agentName && r.IsOnlyCopy(c) }
		switch owner := strings.TrimPrefix(r.Owner.Namespace+"/"+r.Owner.Name, "/"); {
		case r.Idle:
		case r.Current() != nil && kept(*r.Current()):
			current = append(current, owner)
		case slices.ContainsFunc(r.Copies, kept):
			unused = append(unused, owner)
		}
	}

	warn := func(text string, owners []string) {
		if slices.Sort(owners); len(owners) > 0 {
			warnings = append(warnings, fmt.Sprintf(text, agentName, shortlist.Join(owners, maxNamedIDs)))
		}
	}
	warn(`%s has the only copy of the lasting data of %s: it stays on that machine's disk, `+
		`and its units wait for the machine, or start empty after "data give-up"; `+
		`to keep the data, let the machine join again, and run "drain --move-data" before you delete it; `+
		`if the machine is lost, `+agentapi.BackupAdvice, current)
	warn(`%s has directories of %s that no unit uses or waits for: they stay on that machine's disk`, unused)
	return warnings
}

// orphans reports whether the deletion of a set leaves its units. The options override the set's finalizer.
func orphans(set kind.Instance, options *metav1.DeleteOptions) bool {
	if orphan := options.OrphanDependents; orphan != nil { //nolint:staticcheck // clients may still send it
		return *orphan
	}
	if policy := options.PropagationPolicy; policy != nil {
		return *policy == metav1.DeletePropagationOrphan
	}
	return slices.Contains(set.GetFinalizers(), metav1.FinalizerOrphanDependents)
}
