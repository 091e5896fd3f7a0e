package images

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"maps"
	"os"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/internal/files"
)

// savePrecision is how far a time of last use may advance before it is written. After a crash, an image may be removed that much early.
const savePrecision = time.Hour

// inventory tracks which images this agent has added to the machine, when they were last used, and which are held.
//
// An image is never held and being removed at the same time. One goroutine removes images.
type inventory struct {
	path   string
	logger *zap.Logger

	saving chan struct{}        // holds a token while the file is written
	saved  map[string]time.Time // the content of the file; guarded by saving

	mu       sync.Mutex
	lastUsed map[string]time.Time // by ID, of the images that this agent has added
	holds    map[string]int       // by ID, of any image
	removing string               // the ID of the image that is being removed, if any
	removed  chan struct{}        // closed when that removal ends
	removals int                  // how many have finished
}

// inventoryRecord is the format of the file.
type inventoryRecord struct {
	LastUsed map[string]time.Time `json:"lastUsed"`
}

func openInventory(path string, logger *zap.Logger) (*inventory, error) {
	data, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	var record inventoryRecord
	if err == nil {
		if err := json.Unmarshal(data, &record); err != nil {
			logger.Warn("the list of pulled images is corrupt, so they will not be removed", zap.String("file", path), zap.Error(err))
			record = inventoryRecord{}
		}
	}
	v := &inventory{
		path: path, logger: logger, saving: make(chan struct{}, 1), saved: record.LastUsed,
		lastUsed: map[string]time.Time{}, holds: map[string]int{},
	}
	now := time.Now()
	for id, used := range record.LastUsed {
		if used.After(now) { // the clock was set back
			used = now
		}
		v.lastUsed[id] = used
	}
	return v, nil
}

// foreign returns the IDs of those images that this agent has not added.
func (v *inventory) foreign(images []*runtimeapi.Image) map[string]bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	ids := map[string]bool{}
	for _, image := range images {
		if _, ok := v.lastUsed[image.GetId()]; !ok {
			ids[image.GetId()] = true
		}
	}
	return ids
}

// add records that this agent has added an image.
func (v *inventory) add(id string) {
	v.mu.Lock()
	v.lastUsed[id] = time.Now()
	v.mu.Unlock()
	v.save(savePrecision)
}

func (v *inventory) removalCount() int {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.removals
}

// hold protects an image that the caller has found after removalCount returned removals. If it returns false, the image may have been
// removed since, and the caller looks it up again.
func (v *inventory) hold(ctx context.Context, id string, removals int) (bool, error) {
	v.mu.Lock()
	removing, removed := v.removing == id, v.removed
	held := !removing && v.removals == removals
	if held {
		v.holds[id]++
	}
	v.mu.Unlock()
	if removing {
		select {
		case <-removed:
		case <-ctx.Done():
			return false, ctx.Err()
		}
	}
	return held, nil
}

func (v *inventory) release(id string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.holds[id]--; v.holds[id] == 0 {
		delete(v.holds, id)
	}
	if _, ok := v.lastUsed[id]; ok {
		v.lastUsed[id] = time.Now()
	}
}

func (v *inventory) empty() bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return len(v.lastUsed) == 0
}

// observe records the runtime's state as of a time: inUse has an entry for each present image. It returns the images of this agent that
// have been unused for minAge, least recently used first.
func (v *inventory) observe(inUse map[string]bool, asOf time.Time, minAge time.Duration) []string {
	v.mu.Lock()
	defer v.mu.Unlock()
	var unused []string
	for id, last := range v.lastUsed {
		used, present := inUse[id]
		switch {
		case used || v.holds[id] > 0:
			v.lastUsed[id] = time.Now()
		case !present && last.Before(asOf): // removed by another client; if it comes back, it is not this agent's
			delete(v.lastUsed, id)
		case present && asOf.Sub(last) >= minAge:
			unused = append(unused, id)
		}
	}
	slices.SortFunc(unused, func(a, b string) int { return cmp.Or(v.lastUsed[a].Compare(v.lastUsed[b]), cmp.Compare(a, b)) })
	return unused
}

// beginRemoval reports whether the image is still unused since asOf. If so, the caller must call endRemoval.
func (v *inventory) beginRemoval(id string, asOf time.Time) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.holds[id] > 0 || !v.lastUsed[id].Before(asOf) {
		return false
	}
	v.removing, v.removed = id, make(chan struct{})
	return true
}

func (v *inventory) endRemoval(asOf time.Time, succeeded bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if succeeded && v.lastUsed[v.removing].Before(asOf) { // otherwise a pull has added it again
		delete(v.lastUsed, v.removing)
	}
	v.removing = ""
	v.removals++
	close(v.removed)
}

// save writes the file if the set of images has changed, or a time by more than precision. After a failure, the next call tries again.
func (v *inventory) save(precision time.Duration) {
	v.saving <- struct{}{}
	defer func() { <-v.saving }()
	v.mu.Lock()
	current := maps.Clone(v.lastUsed)
	v.mu.Unlock()
	if maps.EqualFunc(current, v.saved, func(a, b time.Time) bool { return a.Sub(b).Abs() <= precision }) {
		return
	}
	data, err := json.Marshal(inventoryRecord{LastUsed: current})
	if err == nil {
		err = files.ReplacePath(v.path, data, 0o600)
	}
	if err != nil {
		v.logger.Warn("save the list of pulled images", zap.Error(err))
		return
	}
	v.saved = current
}
