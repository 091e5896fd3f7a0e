package fleet

import (
	"context"
	"encoding/json"
	"time"

	"github.com/keelson-dev/keelson/store"
)

// Progress is how far the leaders of a restored cluster have got with one of its waits, so that the next one continues it. It is a
// duration rather than a deadline, since their clocks can differ. A write that is lost or late only prolongs the wait.
type Progress struct {
	Cluster uint64                   `json:"cluster"`
	Waited  time.Duration            `json:"waited"`
	Grace   map[string]time.Duration `json:"grace,omitempty"` // the grace periods that the wait includes, by namespace
}

func (p *Pool) progressKey(wait string) []byte {
	return []byte(KeyPrefix + "restore-progress/" + p.Resource + "/" + wait)
}

// ReadProgress returns the progress of a wait since the latest restore.
func (p *Pool) ReadProgress(ctx context.Context, wait string) (progress Progress, _ error) {
	kv, _, err := p.Store.Get(ctx, p.progressKey(wait))
	if json.Unmarshal(kv.Value, &progress) != nil || progress.Cluster != p.Store.Position().ClusterID {
		progress = Progress{}
	}
	return progress, err
}

// WriteProgress stores the progress of a wait.
func (p *Pool) WriteProgress(ctx context.Context, wait string, progress Progress) error {
	progress.Cluster = p.Store.Position().ClusterID
	value, _ := json.Marshal(progress) // cannot fail
	return p.Put(ctx, store.PutRequest{Key: p.progressKey(wait), Value: value})
}
