package apiserver

// retained bounds the replaced and deleted objects that all kinds together keep for watches and for paginated lists. The kind that keeps
// the most is trimmed first, so a busy kind does not cost a quiet one its history. Only the feed uses it.
type retained struct {
	limit int64
	added int64 // since the last trim
}

// add notes that objects were replaced, and trims often enough to stay within an eighth above the limit.
func (r *retained) add(bytes int64, now *served) {
	if r.added += bytes; r.added < r.limit/8 {
		return
	}
	r.added = 0
	trim(now, r.limit, (*cache).historySize, (*cache).dropHistory)
	trim(now, r.limit, func(c *cache) int64 { return c.pages.pinned() }, func(c *cache) { c.pages.dropLargest() })
}

// trim calls drop for the largest cache until the sum of the sizes is within a limit.
func trim(now *served, limit int64, size func(*cache) int64, drop func(*cache)) {
	for {
		var largest *cache
		var total, most int64
		for _, c := range now.caches {
			bytes := size(c)
			total += bytes
			if bytes > most {
				largest, most = c, bytes
			}
		}
		if total <= limit {
			return
		}
		drop(largest)
	}
}

func (c *cache) historySize() int64 {
	if c.log == nil { // Only the feed replaces it.
		return 0
	}
	_, bytes := c.log.Len()
	return bytes
}

// dropHistory drops the oldest eighth of the revisions that the kind's history spans.
func (c *cache) dropHistory() {
	oldest := c.log.CompactRevision()
	c.log.Compact(oldest + 1 + (c.log.Revision()-oldest)/8)
}
