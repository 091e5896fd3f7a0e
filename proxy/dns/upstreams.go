package dns

import (
	"maps"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"
)

const (
	reloadPeriod = time.Second      // between two reads of Config.ResolvConf
	probePeriod  = 30 * time.Second // between two queries that try a dead upstream in its usual place
)

// upstreams holds the servers that queries are forwarded to, and which of them are dead. Queries drive it: it has no goroutine.
type upstreams struct {
	cfg   *Config
	cache cache

	mu      sync.Mutex
	servers []string // replaced, never modified
	readAt  time.Time
	dead    map[string]time.Time // when to probe next
}

func newUpstreams(cfg *Config) *upstreams {
	u := &upstreams{cfg: cfg, servers: slices.Clone(cfg.Upstreams), dead: map[string]time.Time{}}
	u.reload()
	return u
}

// reload reads Config.ResolvConf if it is due. Concurrent queries use the previous servers meanwhile.
func (u *upstreams) reload() {
	if u.cfg.ResolvConf == "" {
		return
	}
	u.mu.Lock()
	due := time.Since(u.readAt) >= reloadPeriod
	if due {
		u.readAt = time.Now()
	}
	u.mu.Unlock()
	if !due {
		return
	}
	servers := hostUpstreams(u.cfg.ResolvConf, u.cfg.Addr)
	u.mu.Lock()
	changed := !slices.Equal(servers, u.servers)
	u.servers = servers
	maps.DeleteFunc(u.dead, func(server string, _ time.Time) bool { return !slices.Contains(servers, server) })
	u.mu.Unlock()
	if changed {
		u.cache.clear()
		u.cfg.Logger.Info("upstream name servers changed", zap.String("file", u.cfg.ResolvConf), zap.Strings("upstreams", servers))
	}
}

// any reports whether there is an upstream.
func (u *upstreams) any() bool {
	u.reload()
	u.mu.Lock()
	defer u.mu.Unlock()
	return len(u.servers) > 0
}

// order returns the servers in the order in which one query should try them.
func (u *upstreams) order() []string {
	u.reload()
	u.mu.Lock()
	defer u.mu.Unlock()
	var first, last []string
	now := time.Now()
	for _, server := range u.servers {
		probeAt, dead := u.dead[server]
		if dead && now.Before(probeAt) {
			last = append(last, server)
			continue
		}
		if dead {
			u.dead[server] = now.Add(probePeriod) // only this query risks the timeout
		}
		first = append(first, server)
	}
	return append(first, last...)
}

// report records the outcome of an exchange. Any response, even SERVFAIL, shows that the server is alive.
func (u *upstreams) report(server string, err error) {
	u.mu.Lock()
	_, wasDead := u.dead[server]
	if err == nil {
		delete(u.dead, server)
	} else {
		u.dead[server] = time.Now().Add(probePeriod)
	}
	u.mu.Unlock()
	if err != nil && !wasDead {
		u.cfg.Logger.Info("upstream name server does not respond, trying it last", zap.String("upstream", server), zap.Error(err))
	}
}
