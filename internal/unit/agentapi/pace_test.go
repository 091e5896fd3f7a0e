package agentapi

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestPace(t *testing.T) {
	const s = time.Second
	for _, c := range []struct{ timeout, limit, ping, pulse time.Duration }{
		{0, 0, 12 * s, s},
		{4 * s, 0, 3600 * time.Millisecond, s},
		{20 * s, 0, 6 * s, s},
		{20 * s, 2 * s, 2 * s, s},
		{40 * s, 5 * s, 5 * s, s},
		{40 * s, time.Hour, 12 * s, s},
		{600 * s, 0, 12 * s, 15 * s},
		{600 * s, 60 * s, 60 * s, 75 * s},
		{600 * s, time.Hour, 180 * s, 225 * s},
		{1 << 62, 1 << 62, 216 * time.Minute, 12 * time.Hour},
	} {
		require.Equal(t, c.ping, Pace(c.timeout).Ping(c.limit), "%v", c)
		require.Equal(t, c.pulse, Pace(c.timeout).Pulse(c.limit), "%v", c)
	}
}

func TestPingTimeout(t *testing.T) {
	const s = time.Second
	for timeout, want := range map[time.Duration]time.Duration{
		0: 15 * s, s: 2400 * time.Millisecond, 12 * s: 2400 * time.Millisecond, 20 * s: 6 * s, 40 * s: 15 * s, 1 << 62: 15 * s,
	} {
		require.Equal(t, want, Pace(timeout).PingTimeout(), "%v", timeout)
	}
}
