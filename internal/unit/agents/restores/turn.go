package restores

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/fields"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
	"github.com/keelson-dev/keelson/internal/unit/unitset"
	"github.com/keelson-dev/keelson/store"
)

// turn is the one member of an ordered set whose held run may stop. It lasts until that member is available again, without a limit: a
// template that cannot read the later data must not replace the others. A perAgent set has one turn for each unit that may be unavailable,
// and its agents are divided among them.
type turn struct {
	Cluster uint64    `json:"cluster"`
	Member  string    `json:"member"`
	Name    string    `json:"name"` // see unit.name
	Agent   string    `json:"agent,omitempty"`
	Index   int       `json:"index"`
	Since   time.Time `json:"since"`

	// These distinguish a new start from the one that the backup shows.
	Fence  int64 `json:"fence"`
	Starts int32 `json:"starts"`

	version int64 // of its key
}

// steadyTime is the minimum time that a member, or a unit with data, must have been available before the next one stops.
const steadyTime = 10 * time.Second

func turnKey(member *unit) []byte {
	return []byte(fleet.KeyPrefix + "restore-turns/" + string(member.setUID()))
}

// readTurn returns the turn at a key. Its Member is empty if there has been none since the restore.
func (r *review) readTurn(ctx context.Context, key []byte) (t turn, _ error) {
	kv, _, err := r.Store.Get(ctx, key)
	if json.Unmarshal(kv.Value, &t) != nil || t.Cluster != r.restore.Cluster() {
		t = turn{}
	}
	t.version = kv.Version
	return t, err
}

// takeTurn returns why it is not a unit's turn, or "". The unit belongs to an ordered or a perAgent set.
func (r *review) takeTurn(ctx context.Context, u *unit) (why string, _ error) {
	set, err := u.readSet(ctx)
	if set == nil {
		return "", err
	}
	key, isOver, pace := turnKey(u), r.isOver, "one member at a time"
	if !u.ordered() {
		key = fmt.Appendf(key, "/%d", crc32.ChecksumIEEE([]byte(r.id.Name))%uint32(unitset.AgentsAtOnce(set)))
		isOver, pace = r.isOverOnAgent, "within its maxUnavailable"
	}
	last, err := r.readTurn(ctx, key)
	if err != nil || last.Member == u.GetName() {
		return "", err
	}
	if over, err := isOver(ctx, &last, u.kind, set); !over {
		return "the control plane was restored, and the set goes back " + pace + ": it waits for " + last.Member, err
	}
	value, _ := json.Marshal(turn{ // cannot fail
		Cluster: r.restore.Cluster(), Member: u.GetName(), Name: u.name(), Index: agent.Index(u.Instance), Since: time.Now(),
		Fence: u.status.Fence, Starts: u.status.Starts, Agent: r.id.Name,
	})
	result, err := r.Store.Txn(ctx, store.Txn{
		Compares: []store.Compare{{Key: key, Target: store.CompareVersion, Op: store.Equal, Number: last.version}},
		Then:     []store.Op{{Put: &store.PutRequest{Key: key, Value: value}}}, UseReserve: true,
	})
	if err == nil && !result.Succeeded {
		err = errors.New("another unit of its set has just taken its turn")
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
		returns := member == nil && t.Index < len(unitset.DueMembers(set)) // one that is not due waits for the others to start
		return !returns && r.holderOf(ctx, t.Name, "") == "", nil
	}
	return r.isBack(t, member, set), nil
}

// isOverOnAgent is isOver for a perAgent set, whose next unit on an agent has another name. Like a rollout, it skips offline agents.
func (r *review) isOverOnAgent(ctx context.Context, t *turn, k *unitKind, set kind.Instance) (bool, error) {
	if t.Member == "" || t.Agent == r.id.Name {
		return true, nil
	}
	there := client.Fields(fields.OneTermEqualSelector(agentapi.UnitField, t.Agent))
	page, err := client.For(r.Client, kind.Untyped(k.Units)).List(ctx, client.InNamespace(set.GetNamespace()), there)
	if err != nil {
		return false, err
	}
	over := time.Since(t.Since) > r.Timeout // if the set has no unit there any more
	for _, obj := range page.Items {
		switch u := k.wrap(obj); {
		case u.setUID() != set.GetUID():
		case r.isBack(t, u, set):
			return true, nil
		default:
			over = false
		}
	}
	if over {
		return true, nil
	}
	host, err := client.For(r.Client, kind.Untyped(r.Kind)).Get(ctx, "", t.Agent, client.Cached())
	return apierrors.IsNotFound(err) || (err == nil && !agent.Ready(host)), client.IgnoreNotFound(err)
}

// isBack reports whether a unit has started in a turn, and has been available for long enough.
func (r *review) isBack(t *turn, member *unit, set kind.Instance) bool {
	s := member.status
	started := s.Fence != t.Fence || s.Starts != t.Starts || time.Since(t.Since) > r.Timeout
	steady := unitset.MinReady(set)
	if member.ordered() || member.needs.Data.Keep {
		steady = max(steady, steadyTime)
	}
	return started && member.active() && s.Available() && s.AvailableAt != nil && time.Since(s.AvailableAt.Time) >= steady
}
