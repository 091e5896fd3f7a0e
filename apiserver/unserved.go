package apiserver

import (
	"context"
	"slices"
	"strings"

	"github.com/keelson-dev/keelson/store"
)

// Unserved returns the key prefixes, such as /registry/deployments/, under which the store has objects in a namespace
// whose kinds this server does not serve. Such objects are left as they are, and reappear when their kind is served again.
// Unserved reads every key in the store.
func (s *Server) Unserved(ctx context.Context, namespace string) ([]string, error) {
	res, err := s.store.Range(ctx, store.RangeRequest{Key: []byte(registry), End: store.PrefixEnd([]byte(registry)), KeysOnly: true})
	if err != nil {
		return nil, err
	}
	served := router{}
	for _, c := range s.served.Load().caches {
		_ = served.add(c) // two versions of a kind may share a prefix
	}
	var prefixes []string
	for i := range res.KVs {
		key := string(res.KVs[i].Key)
		prefix, ok := strings.CutSuffix(key[:strings.LastIndexByte(key, '/')], "/"+namespace)
		resource, below := strings.CutPrefix(prefix, registry)
		groupOnly := strings.Contains(resource, ".") && !strings.Contains(resource, "/") // then namespace is a cluster-scoped resource
		inNamespace := ok && below && !groupOnly
		if inNamespace && served.find(key) == nil && !slices.Contains(prefixes, prefix+"/") {
			prefixes = append(prefixes, prefix+"/")
		}
	}
	return prefixes, nil
}
