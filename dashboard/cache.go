package dashboard

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
)

const (
	// minCachedRows is the minimum size of a cached table. Smaller tables are listed for every page.
	minCachedRows = 1000
	// maxCachedRows limits the rows of all tables together.
	maxCachedRows = 300_000
	// cacheLifetime also limits how stale the times inside cells get, such as that of a pod's last restart.
	cacheLifetime = 5 * time.Minute
	// watchQuiet is the silence after which a watch is assumed to have caught up. Later events reach the next page.
	watchQuiet = 50 * time.Millisecond
)

// tableCache keeps large tables between the pages of one viewer.
type tableCache struct {
	mu      sync.Mutex
	entries map[tableKey]*table
}

type tableKey struct {
	viewer digest
	path   string
}

// objects returns the current table of a resource in a namespace, or in all, with the problems of its rows.
func (v *viewer) objects(ctx context.Context, r *resource, namespace string) (*table, error) {
	t, err := v.table(ctx, r, tablePath(r, namespace))
	if err != nil {
		return nil, err
	}
	if r.Name() == "services" && r.check == nil {
		t = v.withEndpoints(ctx, t, namespace)
	}
	return v.problemsIn(ctx, r, namespace).mark(r, t), nil
}

// table returns the current table at a path from tablePath.
func (v *viewer) table(ctx context.Context, r *resource, path string) (*table, error) {
	key := tableKey{v.identity, path}
	if cached := v.tables.get(key); cached != nil {
		head, err := v.readTable(ctx, path+"&limit=1", nil) // checks that the viewer may still list it
		if err != nil {
			return nil, err
		}
		if t := v.catchUp(ctx, path, cached, head); t != nil {
			v.tables.put(key, t)
			return t, nil
		}
	}
	t, err := v.readTable(ctx, path, r.check)
	if err != nil {
		return nil, err
	}
	v.tables.put(key, t)
	return t, nil
}

// listing is the result of listing one resource.
type listing struct {
	resource *resource
	table    *table
	err      error
}

func (v *viewer) listAll(ctx context.Context, all resources, namespace string) []listing {
	listings := make([]listing, len(all))
	var group errgroup.Group
	group.SetLimit(8)
	for i, r := range all {
		group.Go(func() error {
			t, err := v.objects(ctx, r, namespace)
			listings[i] = listing{r, t, err}
			return nil
		})
	}
	_ = group.Wait() // the errors are in the listings
	return listings
}

// catchUp returns a copy of old with the changes up to head's revision, or nil if the table must be listed again.
func (v *viewer) catchUp(ctx context.Context, path string, old, head *table) *table {
	switch {
	case head.revision < old.revision || !slices.Equal(head.columns, old.columns):
		return nil
	case head.revision == old.revision:
		return old
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	body, err := v.open(ctx, path+"&watch=true&resourceVersion="+strconv.FormatInt(old.revision, 10), mediaTable)
	if err != nil {
		return nil
	}
	defer body.Close()
	quiet := time.AfterFunc(watchQuiet, cancel)
	defer quiet.Stop()
	t := *old
	t.rows = slices.Clone(old.rows)
	d := json.NewDecoder(body)
	d.UseNumber()
	for {
		var change struct {
			Type   string
			Object struct{ Rows []json.RawMessage }
		}
		if err := decodeLeniently(d, &change); err != nil && ctx.Err() != nil {
			return &t
		} else if err != nil || change.Type == "ERROR" || len(change.Object.Rows) != 1 {
			return nil
		}
		quiet.Stop()
		r, err := t.decodeRow(newDecoder(change.Object.Rows[0]))
		if err != nil {
			return nil
		}
		if r.revision > head.revision {
			t.revision = head.revision
			return &t
		}
		t.apply(r, change.Type == "DELETED")
		t.revision = max(t.revision, r.revision-1) // more writes of the same transaction may follow
		quiet.Reset(watchQuiet)
	}
}

func (t *table) apply(r *row, deleted bool) {
	switch i, found := slices.BinarySearchFunc(t.rows, r, compareNames); {
	case found && deleted:
		t.rows = slices.Delete(t.rows, i, i+1)
	case found:
		t.rows[i] = r
	case !deleted:
		t.rows = slices.Insert(t.rows, i, r)
	}
}

func (c *tableCache) get(key tableKey) *table {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.entries[key]
}

// put caches a table if it is large enough, and evicts the oldest tables as needed.
func (c *tableCache) put(key tableKey, t *table) {
	c.mu.Lock()
	defer c.mu.Unlock()
	old := c.entries[key]
	if len(t.rows) < minCachedRows || t.revision == 0 {
		delete(c.entries, key)
		return
	}
	if old == nil || !old.listed.Equal(t.listed) {
		time.AfterFunc(cacheLifetime-time.Since(t.listed), c.expire)
	}
	delete(c.entries, key)
	rows := len(t.rows)
	for _, other := range slices.SortedFunc(maps.Keys(c.entries), func(a, b tableKey) int { return c.entries[b].listed.Compare(c.entries[a].listed) }) {
		if rows += len(c.entries[other].rows); rows > maxCachedRows {
			delete(c.entries, other)
		}
	}
	c.entries[key] = t
}

func (c *tableCache) expire() {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.entries, func(_ tableKey, t *table) bool { return time.Since(t.listed) >= cacheLifetime })
}
