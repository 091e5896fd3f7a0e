package restores

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/cluster/agents/fleet"
	"github.com/keelson-dev/keelson/internal/cluster/unitset"
	"github.com/keelson-dev/keelson/store"
)

// turn is the one member of an ordered set whose held run may stop. It lasts until that member is available again, without a limit: a
// template that cannot read the later data must not replace the others.
type turn struct {
	Cluster uint64    `json:"cluster"`
	Member  string    `json:"member"`
	Name    string    `json:"name"` // see unit.name
	Index   int       `json:"index"`
	Since   time.Time `json:"since"`

	// These tell a new start from the one that the backup shows.
	Fence  int64 `json:"fence"`
	Starts int32 `json:"starts"`

	version int64 // of its key
}

// steadyTime is how long a member must have been available before the next one stops, unless its set asks for more.
const steadyTime = 10 * time.Second

func turnKey(member *unit) []byte {
	return []byte(fleet.KeyPrefix + "restore-turns/" + string(member.setUID()))
}

// readTurn returns the turn in a member's set. Its Member is empty if there has been none since the restore.
func (r *review) readTurn(ctx context.Context, member *unit) (t turn, _ error) {
	kv, _, err := r.Store.Get(ctx, turnKey(member))
	if json.Unmarshal(kv.Value, &t) != nil || t.Cluster != r.restore.Cluster() {
		t = turn{}
	}
	t.version = kv.Version
	return t, err
}

// takeTurn returns why it is not a unit's turn, or "". Only the members of an ordered set need one.
func (r *review) takeTurn(ctx context.Context, u *unit) (why string, _ error) {
	if !u.ordered() {
		return "", nil
	}
	set, err := u.readSet(ctx)
	if set == nil {
		return "", err
	}
	last, err := r.readTurn(ctx, u)
	if err != nil || last.Member == u.GetName() {
		return "", err
	}
	if over, err := r.isOver(ctx, &last, u.kind, set); !over {
		return "the control plane was restored, and the set goes back one member at a time: it waits for " + last.Member, err
	}
	value, _ := json.Marshal(turn{ // cannot fail
		Cluster: r.restore.Cluster(), Member: u.GetName(), Name: u.name(), Index: agent.Index(u.Instance), Since: time.Now(),
		Fence: u.status.Fence, Starts: u.status.Starts,
	})
	result, err := r.Store.Txn(ctx, store.Txn{
		Compares: []store.Compare{{Key: turnKey(u), Target: store.CompareVersion, Op: store.Equal, Number: last.version}},
		Then:     []store.Op{{Put: &store.PutRequest{Key: turnKey(u), Value: value}}}, UseReserve: true,
	})
	if err == nil && !result.Succeeded {
		err = errors.New("another member has just taken its turn")
	}
	return "", err
}

func (r *review) isOver(ctx context.Context, t *turn, k *unitKind, set kind.Instance) (bool, error) {
	if t.Member == "" {
		return true, nil
	}
	member, err := k.get(ctx, set.GetNamespace(), t.Member)
	if err != nil {
		return false, err
	}
	if member == nil || member.status.Asleep() || member.needs.Suspended { // nothing starts, unless the set creates it again
		returns := member == nil && t.Index < unitset.Size(set)
		return !returns && r.holderOf(ctx, t.Name, "") == "", nil
	}
	s := member.status
	started := s.Fence != t.Fence || s.Starts != t.Starts || time.Since(t.Since) > r.Timeout
	steady := max(steadyTime, unitset.MinReady(set))
	return started && member.active() && s.Available() && s.AvailableAt != nil && time.Since(s.AvailableAt.Time) >= steady, nil
}
