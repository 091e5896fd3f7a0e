package ttlcache

import (
	"time"
	"weak"
)

// ExpireAfter calls expire with cache after d, unless cache has been garbage collected by then. So a cache that has no Close can expire its
// content without being kept alive by its timer.
func ExpireAfter[T any](d time.Duration, cache *T, expire func(*T)) {
	ref := weak.Make(cache)
	time.AfterFunc(d, func() {
		if cache := ref.Value(); cache != nil {
			expire(cache)
		}
	})
}
