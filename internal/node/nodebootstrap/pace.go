package nodebootstrap

import (
	"net"
	"time"

	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// SetPace passes on an agent's timeout. If that changes Pings, later requests use new connections.
func (id *Identity) SetPace(p agentapi.Pace) { id.pace.Store(int64(p)) }

// Pace returns the value that SetPace has set.
func (id *Identity) Pace() agentapi.Pace { return agentapi.Pace(id.pace.Load()) }

// Pings returns how long a new connection to the API may be silent before it is pinged, and how long the response may take.
func (id *Identity) Pings() (after, timeout time.Duration) {
	p := id.Pace()
	return p.Ping(id.cfg.PingInterval), p.PingTimeout()
}

// dialer returns a dialer whose TCP keep-alives are due only after a ping. By default, that is after the 15 s of package net.
func (id *Identity) dialer() *net.Dialer {
	after, _ := id.Pings()
	return &net.Dialer{KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: after + 3*time.Second}}
}
