package backup

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/keelson-dev/keelson/store"
)

// lineageKey lists the clusters that a store was restored from, the oldest first. Cluster IDs are random, and each restore creates a
// new one, so the names of backups cannot distinguish a successor from an unrelated cluster.
const lineageKey = "/keelson/backups/lineage"

// extendLineage records in a restored store the cluster of its backup, unless that is unknown. It returns the whole lineage.
func extendLineage(ctx context.Context, s *store.Store, cluster string) ([]string, error) {
	stored, _, err := s.Get(ctx, []byte(lineageKey))
	if err != nil || cluster == "" {
		return strings.Fields(string(stored.Value)), err
	}
	lineage := append(strings.Fields(string(stored.Value)), cluster)
	if _, err := s.Put(ctx, store.PutRequest{Key: []byte(lineageKey), Value: []byte(strings.Join(lineage, " "))}); err != nil {
		return nil, fmt.Errorf("record the backup's cluster: %w", err)
	}
	return lineage, nil
}

// requireLineage fails if the result of List has backups of a cluster outside a lineage.
func requireLineage(all []Stored, lineage []string) error {
	var seen, others []string
	for _, b := range slices.Backward(all) {
		if !slices.Contains(lineage, b.Cluster) && !slices.Contains(seen, b.Cluster) {
			seen = append(seen, b.Cluster)
			others = append(others, fmt.Sprintf("%s (newest: %s)", b.Cluster, b.Name))
		}
	}
	if len(others) == 0 {
		return nil
	}
	return fmt.Errorf("the newest backup is of the cluster %s, but the storage also has backups of clusters that it is not known to "+
		"descend from: %s: %s", last(lineage), strings.Join(others, ", "), separateAdvice)
}

const separateAdvice = `move the backups of the unwanted clusters out of the storage, or delete them with "backup delete"`
