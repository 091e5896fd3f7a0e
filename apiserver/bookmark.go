package apiserver

import (
	"time"

	"github.com/keelson-dev/keelson/internal/private"
)

// bookmarkEvery is how often a quiet watch that allows bookmarks gets one; upstream promises one a minute.
const bookmarkEvery = 55 * time.Second

// informerTimeout is the longest timeout of an ordinary informer's watch, in seconds. Its users may wait for a bookmark.
const informerTimeout = 10 * 60

func (c *call) bookmarkInterval() time.Duration {
	stretch, timeout := private.Of(&c.server.cfg).StretchBookmarks, c.req.List.TimeoutSeconds
	if stretch == nil || timeout == nil || *timeout <= informerTimeout {
		return bookmarkEvery
	}
	return stretch(c.user, bookmarkEvery)
}
