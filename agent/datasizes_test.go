package agent

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// addMeasurable creates a directory of lasting data with a number of empty files, and returns its name.
func addMeasurable(t *testing.T, root, owner string, files int) string {
	dir := agentapi.DataDirectory{Owner: agentapi.DataOwner{Resource: "tasks", Name: owner, UID: "u"}, Generation: 1}
	path := filepath.Join(root, dir.Name())
	text, err := json.Marshal(dir)
	require.NoError(t, err)
	require.NoError(t, os.MkdirAll(filepath.Join(path, dataFilesDir), 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(path, dataOwnerFile), text, 0o600))
	for i := range files {
		require.NoError(t, os.WriteFile(filepath.Join(path, dataFilesDir, strconv.Itoa(i)), nil, 0o600))
	}
	return dir.Name()
}

func runSizes(t *testing.T, root string) *dataSizes {
	s := newDataSizes(root, zap.NewNop())
	go func() { _ = s.run(t.Context()) }()
	return s
}

func TestRequestsDoNotKeepTheAgentMeasuring(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		root := t.TempDir()
		large := addMeasurable(t, root, "large", 1001) // enough for the meter to pause
		s := runSizes(t, root)
		first := *s.current(t.Context())[large].size.Bytes
		require.NoError(t, os.WriteFile(filepath.Join(root, large, dataFilesDir, "0"), []byte(strings.Repeat("x", 8192)), 0o600))
		added := addMeasurable(t, root, "added", 0)
		sizes := s.current(t.Context())
		require.Equal(t, first, *sizes[large].size.Bytes)
		require.NotNil(t, sizes[added].size.Bytes, "a new directory does not wait")

		require.NoError(t, os.RemoveAll(filepath.Join(root, added)))
		time.Sleep(sizeInterval + time.Second)
		require.Greater(t, *s.snapshot()[large].size.Bytes, first)
		require.NotContains(t, s.snapshot(), added)
	})
}

func TestARequestDoesNotWaitForALongPass(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		require.Empty(t, newDataSizes(t.TempDir(), zap.NewNop()).current(context.Background())) // it would deadlock
	})
}

func TestTheSeriesOfSizesAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newDataSizes(t.TempDir(), zap.NewNop())
		s.known = map[string]measuredData{"unmeasured": {}}
		for i := range int64(maxSizeSeries + 2) {
			name := strconv.FormatInt(i, 10)
			s.known[name] = measuredData{owner: agentapi.DataOwner{Name: name}, size: agentapi.DataSize{Bytes: new(i + 1)}}
		}
		to, registry := newScrape(), prometheus.NewPedanticRegistry()
		registry.MustRegister(to)
		s.addMetrics(t.Context(), to)
		families, err := registry.Gather()
		require.NoError(t, err)
		bytes, directories := families[0].GetMetric(), families[1].GetMetric()
		require.Len(t, bytes, maxSizeSeries+1)
		require.EqualValues(t, 1+2, bytes[0].GetGauge().GetValue(), "the smallest have empty labels")
		require.EqualValues(t, maxSizeSeries+2, directories[0].GetGauge().GetValue())
		require.EqualValues(t, 1, directories[2].GetGauge().GetValue())
	})
}
