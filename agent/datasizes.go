package agent

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/agent/internal/diskusage"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

const (
	// sizeInterval is the time between two passes that no request has asked for.
	sizeInterval = 15 * time.Minute

	// sizeRestFactor times the duration of a pass must elapse before a directory is measured again, however often sizes are requested.
	sizeRestFactor = 9

	// sizePatience is how long a request waits for a pass, before it gets the earlier sizes.
	sizePatience = time.Second

	// maxSizeSeries limits the owners that have a series of their own.
	maxSizeSeries = 500
)

// dataSizes measures the directories of lasting data in the background, and keeps the results in memory. It only reads, and takes neither
// a hold nor the lock of the names, so nothing waits for it.
type dataSizes struct {
	root     string
	failures *rungroup.Failures
	requests chan chan struct{} // each is closed after a pass
	nextFull time.Time          // until then, a pass measures only new directories; run owns it

	mu    sync.Mutex
	known map[string]measuredData // by the name of the directory
}

type measuredData struct {
	owner agentapi.DataOwner
	size  agentapi.DataSize // zero until it has been measured
}

func newDataSizes(root string, log *zap.Logger) *dataSizes {
	return &dataSizes{root: root, failures: rungroup.NewFailures(log), requests: make(chan chan struct{})}
}

func (s *dataSizes) run(ctx context.Context) error {
	for done := make(chan struct{}); ; {
		s.failures.Report("measure the lasting data", s.pass(ctx))
		close(done)
		select {
		case <-ctx.Done():
			return nil
		case done = <-s.requests:
		case <-time.After(sizeInterval):
			done = make(chan struct{})
		}
	}
}

// pass measures the directories that are due, the new ones first.
func (s *dataSizes) pass(ctx context.Context) error {
	began := time.Now()
	full := !began.Before(s.nextFull)
	found, err := s.list()
	if err != nil {
		return err
	}
	s.change(func() { s.known = maps.Clone(found) })
	names := slices.SortedFunc(maps.Keys(found), func(a, b string) int {
		return cmp.Or(found[a].size.MeasuredAt.Compare(found[b].size.MeasuredAt), cmp.Compare(a, b))
	})
	var meter diskusage.Meter
	for _, name := range names {
		data := found[name]
		if !full && data.size.Bytes != nil {
			continue
		}
		data.size = measureData(ctx, &meter, filepath.Join(s.root, name))
		if ctx.Err() != nil {
			return nil
		}
		s.change(func() { s.known[name] = data })
	}
	if full {
		s.nextFull = time.Now().Add(sizeRestFactor * time.Since(began))
	}
	return nil
}

// list returns the directories that exist now, with their earlier sizes.
func (s *dataSizes) list() (map[string]measuredData, error) {
	entries, err := os.ReadDir(s.root)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	earlier, found := s.snapshot(), map[string]measuredData{}
	for _, e := range entries {
		name := e.Name()
		if data, ok := earlier[name]; ok {
			found[name] = data
			continue
		}
		var dir agentapi.DataDirectory // not through identify, which may write
		text, err := os.ReadFile(filepath.Join(s.root, name, dataOwnerFile))
		if err == nil && json.Unmarshal(text, &dir) == nil && dir.Name() == name {
			found[name] = measuredData{owner: dir.Owner}
		}
	}
	return found, nil
}

func measureData(ctx context.Context, meter *diskusage.Meter, root string) agentapi.DataSize {
	content, err := filesIn(root)
	if err != nil {
		return agentapi.DataSize{Problem: "the agent cannot find its files"}
	}
	usage, err := meter.Measure(ctx, content.path())
	if err != nil {
		return agentapi.DataSize{Problem: fmt.Sprintf("the agent cannot open it: %v", err)}
	}
	size := agentapi.DataSize{Bytes: new(usage.Bytes), MeasuredAt: time.Now().UTC().Truncate(time.Second)}
	if usage.Skipped > 0 {
		size.Problem = fmt.Sprintf("the agent cannot measure %d of its entries: %v", usage.Skipped, usage.Cause)
	}
	return size
}

func (s *dataSizes) change(apply func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	apply()
}

func (s *dataSizes) snapshot() map[string]measuredData {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.known)
}

// current requests a pass, and returns the sizes that are known after the pass or after sizePatience.
func (s *dataSizes) current(ctx context.Context) map[string]measuredData {
	ctx, cancel := context.WithTimeout(ctx, sizePatience)
	defer cancel()
	done := make(chan struct{})
	select {
	case s.requests <- done:
		await(ctx, done)
	case <-ctx.Done():
	}
	return s.snapshot()
}

// ServeHTTP serves agentapi.DataSizesPath.
func (s *dataSizes) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	sizes := map[string]agentapi.DataSize{}
	for name, data := range s.current(r.Context()) {
		if data.size != (agentapi.DataSize{}) {
			sizes[name] = data.size
		}
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(sizes) // the caller has left
}

// addMetrics adds a series for each of the largest owners, and one with empty labels for all others.
func (s *dataSizes) addMetrics(ctx context.Context, to *scrape) {
	counts := map[string]float64{"complete": 0, "partial": 0, "unknown": 0}
	sums := map[[3]string]int64{}
	for _, data := range s.current(ctx) {
		switch {
		case data.size.Bytes == nil:
			counts["unknown"]++
			continue
		case data.size.Problem != "":
			counts["partial"]++
		default:
			counts["complete"]++
		}
		sums[[3]string{data.owner.Resource, data.owner.Namespace, data.owner.Name}] += *data.size.Bytes
	}
	for size, count := range counts {
		to.dataDirectories.WithLabelValues(size).Set(count)
	}
	largest := slices.SortedFunc(maps.Keys(sums), func(a, b [3]string) int {
		return cmp.Or(cmp.Compare(sums[b], sums[a]), slices.Compare(a[:], b[:]))
	})
	for i, owner := range largest {
		labels := owner
		if i >= maxSizeSeries {
			labels = [3]string{}
		}
		to.dataBytes.WithLabelValues(labels[:]...).Add(float64(sums[owner]))
	}
}
