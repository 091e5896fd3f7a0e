package store

import (
	"fmt"
	"math"
)

// The default limits are fractions of the memory limit. Together they stay well below half of it, because the heap grows to twice its
// live size before Go collects garbage, and the application needs memory too.
const (
	defaultQuotaDivisor   = 4
	defaultHistoryDivisor = 16
	// minMemory is the smallest memory limit that is used. GOMEMLIMIT is soft, and programs set it far below what they may use.
	minMemory = 256 << 20
)

// limits are a member's limits on live data, which are the newest versions of the keys that exist, and on history, which is all other
// versions. They differ between members, so the state machine never reads them: it gets compactions, and the bound in each command.
type limits struct {
	// quota limits the live data; 0 means no limit. If it is explicit, it limits their sum with the history too.
	quota         int64
	explicitQuota bool
	// history limits the history; 0 means no limit.
	history int64
	// keepYoung and keepRevisions are the history that an explicit Retention or RetainRevisions protects from the quota.
	keepYoung     bool
	keepRevisions int64
}

// newLimits takes a Config whose defaults are not filled in yet, and the memory limit of the process in bytes.
func newLimits(cfg *Config, memory int64) limits {
	memory = max(memory, minMemory)
	l := limits{quota: max(0, cfg.QuotaBytes), explicitQuota: cfg.QuotaBytes > 0, history: max(0, cfg.RetainBytes)}
	if cfg.QuotaBytes == 0 {
		l.quota = memory / defaultQuotaDivisor
	}

	switch {
	case cfg.RetainBytes > 0: // it overrides the other two fields, so they protect nothing
	case cfg.Retention != 0 || cfg.RetainRevisions != 0:
		l.keepYoung, l.keepRevisions = cfg.Retention != 0, max(0, cfg.RetainRevisions)
	case cfg.RetainBytes == 0:
		l.history = memory / defaultHistoryDivisor
	}
	return l
}

// withReserve returns the limits for a write with Txn.UseReserve. The default quota does not apply to it: a store can be any amount
// above that quota, and must still accept the writes that precede a deletion.
func (l limits) withReserve() limits {
	if l.explicitQuota {
		l.quota += min(l.quota/8, math.MaxInt64-l.quota)
	} else {
		l.quota = 0
	}
	return l
}

// bound returns the bound for a command that is far from the quota. The state machine of every release compares it with all versions,
// so it cannot enforce the default quota, which concurrent writes can therefore exceed by their own size.
func (l limits) bound() int64 {
	if l.explicitQuota {
		return l.quota
	}
	return 0
}

// crowded reports whether a request of size bytes may exceed the quota.
func (l limits) crowded(v *view, size int) bool {
	held := v.live
	if l.explicitQuota {
		held = v.bytes
	}
	return l.quota > 0 && held+int64(size) > l.quota
}

// expendable returns the newest revision at which the quota may have history compacted. aged is the newest one that is older than
// Config.Retention.
func (l limits) expendable(v *view, aged int64) int64 {
	revision := v.revision - l.keepRevisions
	if l.keepYoung {
		return min(revision, aged)
	}
	return revision
}

// describe names the quota and its setting, for messages.
func (l limits) describe() string {
	if l.explicitQuota {
		return fmt.Sprintf("Config.QuotaBytes allows %d", l.quota)
	}
	return fmt.Sprintf("Config.QuotaBytes allows %d by default, for this process's memory limit", l.quota)
}
