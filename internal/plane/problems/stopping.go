package problems

import (
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// maxComparisons bounds the requirements that are evaluated for one selector. A tenant chooses both the selectors and the labels, so no
// index suffices. Beyond it, a workload is merely reported although it waits for a pod.
const maxComparisons = 2000

// stoppingUnits summarizes the pods and units that are within a long grace period. Every deleted object and every incomplete workload of
// their namespace asks about them in every round, so a question must not cost as much as there are units.
type stoppingUnits struct {
	earliest time.Time // when the first began to stop; zero if there is none
	all      []labels.Set
	byLabel  map[[2]string][]labels.Set // by key and value
}

func newStoppingUnits(units []kind.Instance) *stoppingUnits {
	s := &stoppingUnits{byLabel: map[[2]string][]labels.Set{}}
	for _, unit := range units {
		if began := stopBegan(unit); s.earliest.IsZero() || began.Before(s.earliest) {
			s.earliest = began
		}
		own := labels.Set(unit.GetLabels())
		s.all = append(s.all, own)
		for key, value := range own {
			label := [2]string{key, value}
			s.byLabel[label] = append(s.byLabel[label], own)
		}
	}
	return s
}

// anyBegan reports whether one of them began to stop before a time.
func (s *stoppingUnits) anyBegan(before time.Time) bool {
	return !s.earliest.IsZero() && s.earliest.Before(before)
}

// anyMatches reports whether a selector, which may be nil, selects one of them.
func (s *stoppingUnits) anyMatches(selector *metav1.LabelSelector) bool {
	if selector == nil {
		return false
	}
	candidates, size := s.all, len(selector.MatchLabels)
	for key, value := range selector.MatchLabels {
		if labeled := s.byLabel[[2]string{key, value}]; len(labeled) < len(candidates) {
			candidates = labeled
		}
	}
	if len(candidates) == 0 {
		return false
	}

	for _, requirement := range selector.MatchExpressions {
		size += max(len(requirement.Values), 1)
	}
	candidates = candidates[:min(len(candidates), 1+maxComparisons/max(size, 1))]
	parsed, err := metav1.LabelSelectorAsSelector(selector)
	return err == nil && slices.ContainsFunc(candidates, func(own labels.Set) bool { return parsed.Matches(own) })
}

// stoppingIn returns those of a namespace or, if that is empty, of all.
func (s *sources) stoppingIn(namespace string, now time.Time) *stoppingUnits {
	if known := s.round.stopping[namespace]; known != nil {
		return known
	}
	var all []kind.Instance
	for _, each := range s.all {
		if each.indexes[byStopping] != nil {
			all = append(all, each.table.ByIndex(byStopping, namespace)...)
		}
	}
	all = slices.DeleteFunc(all, func(obj kind.Instance) bool { return now.After(obj.GetDeletionTimestamp().Time) })
	s.round.stopping[namespace] = newStoppingUnits(all)
	return s.round.stopping[namespace]
}

// hasGrace reports whether a deleted pod or unit has yet to stop.
func hasGrace(obj kind.Instance) bool {
	seconds := obj.GetDeletionGracePeriodSeconds()
	return obj.GetDeletionTimestamp() != nil && seconds != nil && *seconds > 0
}

// stopBegan returns when an object that hasGrace was deleted. Its deletion timestamp is the end of the grace period.
func stopBegan(obj kind.Instance) time.Time {
	return obj.GetDeletionTimestamp().Add(-time.Duration(*obj.GetDeletionGracePeriodSeconds()) * time.Second)
}

// stoppingKeys returns the values of the index byStopping. It omits the many pods with the default grace period, which is shorter than any
// patience.
func stoppingKeys(obj kind.Instance) []string {
	if !hasGrace(obj) || obj.GetDeletionTimestamp().Sub(stopBegan(obj)) < settleTime {
		return nil
	}
	return slices.Compact([]string{"", obj.GetNamespace()})
}
