package tunnel

import (
	"context"
	"net"
	"net/http"
	"net/url"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/conn/duplex"
)

// silentServers runs an Opener whose three servers never respond. attempts returns the attempts since its last call, by host.
func silentServers(t *testing.T, direct bool) (_ *Opener, attempts func() map[string]int) {
	var mu sync.Mutex
	counts := map[string]int{}
	o := NewOpener(Agent{
		Servers: func() []string { return []string{"https://a", "https://b", "https://c"} },
		Direct:  func(string) bool { return direct },
		Current: func() string { return "https://a" },
		Serving: func() bool { return true },
		Spread:  func(time.Duration) time.Duration { return 0 },
		Connect: func(_ context.Context, server *url.URL) (net.Conn, error) {
			mu.Lock()
			counts[server.Host]++
			mu.Unlock()
			conn, _ := net.Pipe()
			return conn, nil
		},
	})
	go o.Run(t.Context(), NewListener())
	return o, func() map[string]int {
		synctest.Wait()
		mu.Lock()
		defer mu.Unlock()
		taken := counts
		counts = map[string]int{}
		return taken
	}
}

// pulse sends the pulses of a member with a number of agents.
func pulse(o *Opener, fleet int, interval, duration time.Duration) {
	for range duration / interval {
		o.Notify([]byte(notice{Pulse: fleet}.String()))
		time.Sleep(interval)
	}
}

func TestAFleetDoesNotSustainAnOverload(t *testing.T) {
	const fleet, seconds = 250, 300
	for name, interval := range map[string]time.Duration{"late pulses": 6 * time.Second, "no pulses": seconds * time.Second} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				o, attempts := silentServers(t, false)
				pulse(o, fleet, interval, seconds*time.Second)
				const each = (spareBurst + sparesPerSecond*seconds/fleet) / 3
				require.InDeltaMapValues(t, map[string]int{"a": each, "b": each, "c": each}, attempts(), 1)

				pulse(o, fleet, time.Second, idleTimeout)
				require.Empty(t, attempts())
				time.Sleep(time.Second)
				require.Equal(t, map[string]int{"a": 1, "b": 1, "c": 1}, attempts(), "the next outage does not wait for the budget")
			})
		})
	}
}

func TestAnAgentWithoutAnyConnectionTriesHarder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, attempts := silentServers(t, false)
		o.StandbyWorks(500, time.Second)
		o.StandbyFailed()
		time.Sleep(15 * time.Second)
		require.GreaterOrEqual(t, attempts()["a"], unreachableBurst/3)
	})
}

func TestALargeFleetKeepsFewAttemptsPendingAtFrozenMembers(t *testing.T) {
	const outage = 5 * time.Minute
	for name, tc := range map[string]struct {
		fleet       int
		survivor    bool
		least, most float64 // pending attempts at a frozen member, on average
	}{
		"large fleet":                  {fleet: 500, survivor: true, least: 0.1, most: 0.4},
		"small fleet":                  {fleet: 5, survivor: true, least: 1, most: 2},
		"large fleet without a tunnel": {fleet: 500, least: 1, most: 2},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				survivor := isolatedMember(t)
				var attempts atomic.Int64
				o := NewOpener(Agent{
					Servers: func() []string { return []string{"https://a", "https://b", "https://c"} },
					Direct:  func(string) bool { return true },
					Current: func() string { return "https://a" },
					Serving: func() bool { return true },
					Spread:  func(d time.Duration) time.Duration { return d / 2 },
					Connect: func(ctx context.Context, server *url.URL) (net.Conn, error) {
						switch {
						case server.Host == "a" && tc.survivor:
							return survivor(), nil
						case server.Host == "b":
							attempts.Add(1)
						}
						<-ctx.Done()
						return nil, ctx.Err()
					},
				})
				go o.Run(t.Context(), NewListener())
				o.StandbyWorks(tc.fleet, time.Second)
				o.StandbyFailed()
				time.Sleep(outage)
				pending := float64(attempts.Load()) * OpenTimeout.Seconds() / outage.Seconds()
				require.GreaterOrEqual(t, pending, tc.least)
				require.LessOrEqual(t, pending, tc.most)
			})
		})
	}
}

// isolatedMember runs a member without a leader, which accepts spare tunnels.
func isolatedMember(t *testing.T) (dial func() net.Conn) {
	hub := NewHub(Members{Self: func() string { return "a" }, HasLeader: func() bool { return false }}, 10)
	owner := Owner{Key: "agent", OnDemand: true, Replaced: func(context.Context) bool { return false }}
	listener := newListener()
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { hub.Serve(w, r, owner) })}
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(func() {
		hub.stop()
		require.NoError(t, server.Close())
	})
	return func() net.Conn {
		near, far := duplex.Pipe()
		listener.deliver(far)
		return near
	}
}

func TestLatePulsesAddNoLoadToTheirMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const fleet = 1000
		o, attempts := silentServers(t, true)
		o.StandbyWorks(fleet, time.Second)
		time.Sleep(pulseInterval(fleet))
		require.Empty(t, attempts(), "the first pulse is not late yet")
		time.Sleep(pulseInterval(fleet))
		require.Equal(t, map[string]int{"b": 1, "c": 1}, attempts())
		o.StandbyFailed()
		time.Sleep(minSparePause)
		require.Equal(t, map[string]int{"a": 1}, attempts(), "it may be the only member left")
	})
}

func TestALargeFleetKeepsItsTunnelsThroughAShortSilence(t *testing.T) {
	for name, tc := range map[string]struct {
		fleet    int
		silence  time.Duration
		replaced bool
	}{
		"small fleet":   {fleet: 5, silence: 3 * time.Second, replaced: true},
		"short silence": {fleet: 500, silence: 10 * time.Second},
		"long silence":  {fleet: 500, silence: time.Minute, replaced: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				o := NewOpener(Agent{
					Current: func() string { return "" },
					Serving: func() bool { return false },
					Spread:  func(d time.Duration) time.Duration { return d / 2 },
				})
				go o.Run(t.Context(), NewListener())
				epochID := func() string {
					id := make(chan string)
					o.post(func(r *openerRun) { id <- r.epoch.id })
					return <-id
				}
				before := epochID()
				pulse(o, tc.fleet, tc.silence, 5*tc.silence)
				require.Equal(t, tc.replaced, epochID() != before)
			})
		})
	}
}
