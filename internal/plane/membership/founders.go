package membership

import (
	"context"
	"slices"

	"github.com/keelson-dev/keelson/store"
)

// FounderURL is in the store.Config.ClientURLs of a member that would found a cluster if its DataDir were empty. See levelPrefix.
const FounderURL = "keelson://founder"

// Founders returns the names of such members, unless the cluster has only one member.
func Founders(ctx context.Context, s *store.Store) (names []string) {
	status, err := s.Status(ctx)
	if err != nil || len(status.Members) < 2 {
		return nil
	}
	for _, m := range status.Members {
		if slices.Contains(m.ClientURLs, FounderURL) {
			names = append(names, m.Name)
		}
	}
	slices.Sort(names)
	return names
}
