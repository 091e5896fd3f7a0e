package unitset

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/api/meta"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// The history is part of the set, so these limits keep that well below the size of the largest object.
const (
	maxTemplateBytes = 128 << 10
	maxHistoryBytes  = 384 << 10
	maxCauseBytes    = 1024
	maxVerdicts      = 10 // worse revisions that are kept whatever SetSpec.RevisionHistoryLimit is
)

const causeAnnotation = "kubernetes.io/change-cause"

func encode(t *template) []byte {
	data, _ := json.Marshal(t) // it was decoded from JSON
	return data
}

func sameTemplate(a, b *template) bool { return bytes.Equal(encode(a), encode(b)) }

// recordRevision returns a set's status with its template as the latest revision. A new revision begins a rollout.
func recordRevision(set *set) status {
	s := set.Status
	s.History, s.Conditions = slices.Clone(s.History), slices.Clone(s.Conditions)
	at := slices.IndexFunc(s.History, func(r revision) bool { return sameTemplate(&r.Template, &set.Spec.Template) })
	if at >= 0 && at == len(s.History)-1 {
		return s
	}

	if len(s.History) > 0 {
		supersede(&s)
		meta.RemoveStatusCondition(&s.Conditions, agentapi.TemplateAccepted)
	}

	sum := sha256.Sum256(encode(&set.Spec.Template))
	s.Revision++
	next := revision{Number: s.Revision, Hash: hex.EncodeToString(sum[:5]), Template: set.Spec.Template}
	cause := set.Annotations[causeAnnotation]
	next.Cause = strings.ToValidUTF8(cause[:min(len(cause), maxCauseBytes)], "")

	// A template that is used again moves to the new revision.
	if at >= 0 {
		next.Hash = s.History[at].Hash // its units may still run, and the encoding may have changed since
		next.Proven = s.History[at].Proven
		next.LastFailure, next.LastFailureAt = s.History[at].LastFailure, s.History[at].LastFailureAt
		if s.StableRevision == s.History[at].Number {
			s.StableRevision = next.Number
		}
		restoreVerdict(set, &s, &s.History[at])
		s.History = slices.Delete(s.History, at, at+1)
	}

	s.History = append(s.History, next)
	s.Progress = &agent.Progress{}
	return s
}

// latestOf returns the revision of the spec, in a status that has a history.
func latestOf(s *status) *revision { return &s.History[len(s.History)-1] }

// stableOf returns the stable revision of a status that has a history, or the current one if none is stable.
func stableOf(s *status) *revision {
	if at := slices.IndexFunc(s.History, func(r revision) bool { return r.Number == s.StableRevision }); at >= 0 {
		return &s.History[at]
	}
	return latestOf(s)
}

// baselineOf returns the revision with whose requests those of the current one are compared. That is the stable one. A set that has none,
// for example because one of its units has never found an agent, may serve all the same: it takes the oldest that still has a unit.
func baselineOf(s *status, members []*member) *revision {
	inUse := func(r revision) bool {
		return slices.ContainsFunc(members, func(m *member) bool { return m.hash == r.Hash && m.active() })
	}
	if s.StableRevision == 0 {
		if at := slices.IndexFunc(s.History, inUse); at >= 0 {
			return &s.History[at]
		}
	}
	return stableOf(s)
}

// mayRollOut reports whether a set has a rollout, or a change of its spec that may begin one.
func mayRollOut(set *set) bool {
	return set.Spec.Completions == nil && (set.Status.Progress != nil || set.Status.ObservedGeneration != set.Generation)
}

// pruneHistory drops the oldest revisions beyond the limits, but neither the current nor that with the number baseline. The latest worse
// ones have the first claim to the bytes, since they are the only record of their verdicts.
func pruneHistory(s *status, limit *int32, baseline int64) {
	earlier, size := s.History[:len(s.History)-1], 0
	verdicts := map[int64]bool{}
	for _, r := range slices.Backward(earlier) {
		if wasWorse(r) && len(verdicts) < maxVerdicts && size+sizeOf(&r) <= maxHistoryBytes {
			verdicts[r.Number] = true
			size += sizeOf(&r)
		}
	}

	keep := 10
	if limit != nil {
		keep = int(*limit)
	}
	for i := len(earlier) - 1; i >= 0; i-- {
		if keep--; verdicts[s.History[i].Number] {
			continue
		}
		size += sizeOf(&s.History[i])
		if (keep < 0 || size > maxHistoryBytes) && s.History[i].Number != baseline {
			s.History = slices.Delete(s.History, i, i+1)
		}
	}
}

// sizeOf estimates the size of a revision's JSON.
func sizeOf(r *revision) int {
	const otherFields = 250
	return len(encode(&r.Template)) + len(r.Cause) + len(r.Message) + len(r.LastFailure) + otherFields
}
