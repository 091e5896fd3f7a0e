package reconcile

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"
)

// Config configures a [Loop]. The zero value is valid.
type Config struct {
	Workers   int           // the number of keys that are reconciled concurrently; 0 means 1
	BaseDelay time.Duration // before the first retry of a key; it doubles with each failure. 0 means 5 ms
	MaxDelay  time.Duration // the longest time between retries; 0 means 5 minutes, or BaseDelay if that is longer
	Timeout   time.Duration // cancels the context of one reconcile; 0 means never. See Trouble for reconciles that take long

	// Resync queues a key again this long after its last reconcile, to repair drift that no source reports. It applies to the
	// keys that a source has. 0 means never.
	Resync time.Duration

	Rate  float64 // the most reconciles that start each second, over all keys and causes; 0 means no limit
	Burst int     // the number of reconciles that may start at once despite Rate; 0 means 1

	// Lead restricts the loop to the terms in which this process is the leader. Nil means that it always runs.
	Lead LeadFunc

	// Logger receives failures, and each reconcile at debug level. If it is nil, the standard logger prints only panics, hangs
	// and lasting failures of keys, sources and the election, once each.
	Logger *zap.Logger

	// Metrics holds the loop's metrics while it runs. They are those of a controller (docs/metrics.md), so loops and controllers that share
	// a registry need different names. Nil disables metrics.
	Metrics prometheus.Registerer
}

// LeadFunc blocks until this process is the leader or ctx is done. It returns a context that is canceled when the leadership
// is lost, from which those of the sources and reconciles derive. Once they have all returned, the loop calls resign, unless it
// is nil. If the loop resigns because of an unhealthy source, it waits at most 10 seconds for its sources. A loop with a nil resign
// keeps its term while a source is unhealthy.
type LeadFunc func(ctx context.Context) (term context.Context, resign func(), err error)

func (c Config) validate() error {
	switch {
	case math.IsNaN(c.Rate) || math.IsInf(c.Rate, 0):
		return fmt.Errorf("Config.Rate is %v, want a finite number, or 0 for no limit", c.Rate)
	case c.Burst > 0 && c.Rate == 0:
		return fmt.Errorf("Config.Burst is %d, but has no effect without Config.Rate", c.Burst)
	case c.MaxDelay > 0 && c.MaxDelay < c.BaseDelay:
		return fmt.Errorf("Config.MaxDelay is %v, want at least BaseDelay (%v)", c.MaxDelay, c.BaseDelay)
	}
	return errors.Join(
		notNegative("Workers", c.Workers), notNegative("BaseDelay", c.BaseDelay), notNegative("MaxDelay", c.MaxDelay),
		notNegative("Timeout", c.Timeout), notNegative("Resync", c.Resync), notNegative("Rate", c.Rate), notNegative("Burst", c.Burst),
	)
}

func notNegative[T int | float64 | time.Duration](field string, value T) error {
	if value < 0 {
		return fmt.Errorf("Config.%s is %v, want 0 or more", field, value)
	}
	return nil
}
