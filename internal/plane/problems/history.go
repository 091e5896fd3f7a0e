package problems

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/store"
)

// historyKey holds a history, as compressed JSON. Events alone would expire before the morning.
const historyKey = "/keelson/problems"

// The bounds of a history. The problems in namespaces and the others each get all of them, so that no tenant displaces an outage. The last
// three keep a lost fleet, a tenant and a flapping problem from displacing the others.
const (
	historyTime     = 72 * time.Hour
	maxHistory      = 100
	maxPerCause     = 20
	maxPerNamespace = 20
	maxRepetitions  = 3
)

// history is the state that survives a change of leader.
type history struct {
	Current []entry `json:"current,omitempty"`
	Ended   []entry `json:"ended,omitempty"`
}

// trim sorts entries, the latest end first, and drops those beyond the bounds.
func trim(entries []entry, now time.Time) []entry {
	slices.SortStableFunc(entries, func(a, b entry) int { return cmp.Or(b.Ended.Compare(a.Ended), compare(a.Problem, b.Problem)) })
	var kept []entry
	outside, inside := newShare(), newShare()
	for _, e := range entries {
		s := inside
		if e.Object.Namespace == "" {
			s = outside
		}
		if isOld := !e.Ended.IsZero() && now.Sub(e.Ended) > historyTime; !isOld && s.take(&e) {
			kept = append(kept, e)
		}
	}
	return kept
}

// share counts the entries that a history has of one sort.
type share struct {
	total                int
	byCause, byNamespace map[string]int
	byKey                map[key]int
}

func newShare() *share {
	return &share{byCause: map[string]int{}, byNamespace: map[string]int{}, byKey: map[key]int{}}
}

// take reports whether an entry fits, and counts it if so.
func (s *share) take(e *entry) bool {
	namespace := e.Object.Namespace
	isFull := s.total >= maxHistory || s.byCause[e.Cause] >= maxPerCause
	if isFull || s.byKey[e.key()] >= maxRepetitions || s.byNamespace[namespace] >= maxPerNamespace {
		return false
	}
	s.total++
	s.byCause[e.Cause]++
	s.byKey[e.key()]++
	if namespace != "" {
		s.byNamespace[namespace]++
	}
	return true
}

func problemsOf(entries []entry) (all []adminapi.Problem) {
	for _, e := range entries {
		all = append(all, e.Problem)
	}
	return all
}

// Recent returns the ended problems in a member's own copy of the store. It needs no quorum.
func Recent(s *store.Store) []adminapi.Problem { return problemsOf(trim(load(s).Ended, time.Now())) }

// load returns an empty history if none can be read: the current problems do not depend on it.
func load(s *store.Store) (h history) {
	view, err := s.SerializableView()
	if err != nil {
		return history{}
	}
	stored, _ := view.Get([]byte(historyKey))
	r, err := gzip.NewReader(bytes.NewReader(stored.Value))
	if err != nil || json.NewDecoder(r).Decode(&h) != nil {
		return history{}
	}
	return h
}

// save writes the history. It may use the store's reserve, since a full disk is one of the problems to record.
func save(ctx context.Context, s *store.Store, h history) error {
	var value bytes.Buffer
	w, err := gzip.NewWriterLevel(&value, gzip.BestSpeed)
	if err != nil {
		return err
	}
	if err := errors.Join(json.NewEncoder(w).Encode(h), w.Close()); err != nil {
		return err
	}
	put := &store.PutRequest{Key: []byte(historyKey), Value: value.Bytes()}
	_, err = s.Txn(ctx, store.Txn{Then: []store.Op{{Put: put}}, UseReserve: true})
	return err
}
