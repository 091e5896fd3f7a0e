package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/keelson-dev/keelson/store"
)

const (
	// problemsPrefix is followed by the name of a member that has problems with backups.
	problemsPrefix = "/keelson/backups/problems/"

	// Published problems expire, because their member may have been restarted without backups, or with an earlier release.
	problemsRenewal  = 5 * time.Minute
	problemsLifetime = problemsRenewal + 2*stallTimeout

	publishTimeout = 2 * time.Second
)

// published is a member's report to the others: only the member that uploads sees uploads fail, and a directory may be local to it.
type published struct {
	Time     time.Time         `json:"time"`
	Problems map[string]string `json:"problems"` // by component
}

func publishedBy(view store.View, member string) (p published) {
	if stored, _ := view.Get([]byte(problemsPrefix + member)); json.Unmarshal(stored.Value, &p) != nil {
		return published{}
	}
	return p
}

// PublishProblems stores this member's problems, by component, for ProblemsOfOthers. It writes nothing while there are none.
func PublishProblems(ctx context.Context, s *store.Store, problems map[string]string) error {
	view, err := s.SerializableView()
	if err != nil || s.Name() == "" {
		return err
	}
	before := publishedBy(view, s.Name())
	if maps.Equal(before.Problems, problems) && (len(problems) == 0 || time.Since(before.Time) < problemsRenewal) {
		return nil
	}
	key := []byte(problemsPrefix + s.Name())
	op := store.Op{Delete: &store.DeleteRequest{Key: key}}
	if len(problems) > 0 {
		value, err := json.Marshal(published{time.Now(), problems})
		if err != nil {
			return err
		}
		op = store.Op{Put: &store.PutRequest{Key: key, Value: value}}
	}
	ctx, cancel := context.WithTimeout(ctx, publishTimeout)
	defer cancel()
	_, err = s.Txn(ctx, store.Txn{Then: []store.Op{op}, UseReserve: true})
	return err
}

// ProblemsOfOthers joins the problems that the other members have published. It does not wait.
func ProblemsOfOthers(s *store.Store, members []store.MemberStatus) (problems error) {
	view, err := s.SerializableView()
	if err != nil {
		return nil // the store reports its own failure
	}
	for _, m := range members {
		p := publishedBy(view, m.Name)
		if m.Name == cmp.Or(s.Name(), store.FirstMember) || time.Since(p.Time) > problemsLifetime {
			continue
		}
		for _, component := range slices.Sorted(maps.Keys(p.Problems)) {
			problems = errors.Join(problems, fmt.Errorf("%s: member %s: %s", component, m.Name, p.Problems[component]))
		}
	}
	return problems
}
