package store

import (
	"context"
	"errors"
	"fmt"

	"github.com/keelson-dev/keelson/store/internal/mvcc"
)

// growth is the effect of a command on the size of the store, in bytes.
type growth struct {
	total int64 // the versions that it puts, as the state machine counts them
	live  int64 // those, less the versions that it replaces or deletes
}

// proposeWithin proposes a put, a transaction that has puts, or a grant. size is that of the request. Far from the quota that is all.
// Near it, and after other writes have taken the space, it looks at what the command would do, and compacts history if that helps.
func (s *Store) proposeWithin(ctx context.Context, op string, cmd command, size int, useReserve bool) (result, error) {
	l := s.limits
	if useReserve {
		l = l.withReserve()
	}
	cmd.bound = l.bound()

	for crowded := l.crowded(s.current.Load(), size); ; crowded = true {
		clearsAlarm := !useReserve
		if crowded {
			g, err := s.makeRoom(ctx, op, &cmd, l)
			if err != nil {
				return result{}, err
			}
			clearsAlarm = clearsAlarm && g.live > 0 // a full store accepts the others too
		}

		r, err := s.propose(ctx, op, cmd)
		if errors.Is(r.err, ErrQuota) {
			continue // the command changed nothing
		}
		if err == nil && r.err == nil && clearsAlarm {
			s.Disarm()
		}
		return r, err
	}
}

// makeRoom compacts history until cmd fits, and sets its bound. It returns an error if cmd cannot fit, or would fail for another reason.
func (s *Store) makeRoom(ctx context.Context, op string, cmd *command, l limits) (growth, error) {
	for {
		v, err := s.read(ctx, op) // this member may not have heard yet that space was freed
		if err != nil {
			return growth{}, err
		}
		g, failed := v.growthBy(cmd)
		if failed.err != nil {
			return g, failed.failure(op)
		}
		if g.live > 0 && v.live+g.live > l.quota {
			remedy := "delete keys or raise it"
			if g.live > l.quota {
				remedy = "raise it"
			}
			return g, s.overQuota(op, cmd, &shortage{live: max(1, v.live)}, fmt.Sprintf(
				"the data take %d bytes, the write adds %d, and %s: %s", v.live, g.live, l.describe(), remedy))
		}
		if !l.explicitQuota {
			return g, nil
		}

		// Updates always get an eighth of the quota for their history. Otherwise a full store would compact for each of them, and end
		// every watch that is one revision behind.
		cmd.bound = l.quota
		if g.live <= 0 {
			cmd.bound = max(l.quota, v.live+l.quota/8)
		}
		if g.total == 0 || v.bytes+g.total <= cmd.bound {
			return g, nil
		}
		// No compaction can discard the newest revision's tombstones, or the versions that cmd replaces, before cmd is applied.
		if v.compacted == v.revision {
			cmd.bound = v.bytes + g.total
			return g, nil
		}

		revision := v.revision
		if space := cmd.bound - v.live - g.total; space > 0 {
			revision = v.beyond(space)
		}
		if revision = min(revision, l.expendable(v, s.aged.Load())); revision <= v.compacted {
			return g, s.overQuota(op, cmd, &shortage{bytes: v.bytes}, fmt.Sprintf(
				"the data take %d bytes, the history that Config.Retention or RetainRevisions keeps takes %d, and %s: "+
					"call Compact, keep less history, or raise it", v.live, v.bytes-v.live, l.describe()))
		}
		if err := s.Compact(ctx, revision); err != nil && !errors.Is(err, ErrCompacted) {
			return g, err
		}
	}
}

// growthBy returns the growth that cmd would cause, or the result with which it would fail.
func (v *view) growthBy(cmd *command) (growth, result) {
	if cmd.kind == commandGrant {
		return growth{total: grantSize}, result{}
	}
	txn := cmd.txn
	if txn == nil {
		txn = &Txn{Then: []Op{{Put: &cmd.put}}}
	}

	// The check also limits how many keys the deletions visit below.
	st := &state{view: *v}
	may := st.allowed()
	path := st.branches(txn, nil, &may)
	rest := path
	if r := st.check(txn, &rest, &may); r.err != nil {
		return growth{}, r
	}

	rest = path
	g := growth{total: st.growth(txn, &rest)}
	superseded := map[*mvcc.Version]struct{}{} // a set, because deletions can overlap
	v.supersede(txn, &path, superseded)
	g.live = g.total
	for version := range superseded {
		g.live -= mvcc.VersionSize(version)
	}
	return g, result{}
}

// supersede adds the versions that a transaction replaces or deletes, in the branches of path, to found.
func (v *view) supersede(txn *Txn, path *[]bool, found map[*mvcc.Version]struct{}) {
	add := func(version *mvcc.Version) bool {
		found[version] = struct{}{}
		return true
	}
	for _, op := range txn.branch(next(path)) {
		switch {
		case op.Put != nil:
			v.ascend(op.Put.Key, nil, v.revision, add)
		case op.Delete != nil:
			v.ascend(op.Delete.Key, op.Delete.End, v.revision, add)
		case op.Txn != nil:
			v.supersede(op.Txn, path, found)
		}
	}
}
