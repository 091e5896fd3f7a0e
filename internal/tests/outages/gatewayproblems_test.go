package outages

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/gateway"
	"github.com/keelson-dev/keelson/internal/unit/gatewayapi"
)

const shortLifetime = 90 * time.Second

// joinedGateway is a running gateway.Identity. stop returns the result of Run, and may be called again.
type joinedGateway struct {
	client.Client
	stop func() error
}

// gatewayConfig returns the configuration of a gateway that is a machine of its own, with a new token.
func (s *scene) gatewayConfig(name string) gateway.JoinConfig {
	cfg := gateway.JoinConfig{Name: name, DataDir: s.t.TempDir()}
	var hashErr, tokenErr error
	cfg.CAHash, hashErr = s.plane().CAHash(s.t.Context())
	cfg.Token, tokenErr = s.plane().GatewayToken(s.t.Context(), time.Hour)
	s.must(errors.Join(hashErr, tokenErr))
	if s.fleet != nil {
		cfg.Servers, cfg.Dial = []string{s.plane().URL()}, s.fleet.Dial
	} else {
		cfg.Servers, cfg.Dial = []string{"https://" + s.member.Address}, s.site.Dialer(name)
	}
	return cfg
}

// runGateway returns once the first report has arrived, if it can.
func (s *scene) runGateway(cfg gateway.JoinConfig) joinedGateway {
	id, err := gateway.Join(s.t.Context(), cfg)
	s.must(err)
	ctx, cancel := context.WithCancel(s.t.Context())
	result := make(chan error, 1)
	go func() { result <- errors.Join(id.Run(ctx), id.Close()) }()
	g := joinedGateway{Client: id.Client(), stop: sync.OnceValue(func() error {
		cancel()
		return <-result
	})}
	s.t.Cleanup(func() { _ = g.stop() })
	time.Sleep(time.Second)
	return g
}

func (s *scene) deleteGateway(name string) {
	s.must(client.For(s.client(), kind.Lease).Delete(s.t.Context(), "kube-system", "gateway."+name))
}

func cutGateway(s *scene) func() {
	s.startSite(platformConfig())
	s.runGateway(s.gatewayConfig("edge"))
	s.site.Freeze("edge")
	return func() { s.deleteGateway("edge") }
}

// denyRenewals returns a configuration with short certificates, in which gateways cannot renew them while denied is set.
func denyRenewals(denied *atomic.Bool) controlplane.Config {
	cfg := platformConfig()
	cfg.CertificateLifetime = shortLifetime
	cfg.Admission = []admission.Plugin{{Name: "renewals", Validate: func(_ context.Context, r *admission.Request) error {
		if _, joined := gatewayapi.NameOf(r.User.Name, r.User.Groups); joined && denied.Load() {
			return errInjected
		}
		return nil
	}}}
	return cfg
}

func blockGatewayRenewal(s *scene) func() {
	var denied atomic.Bool
	denied.Store(true)
	s.fleet = agenttest.New(s.t, denyRenewals(&denied))
	s.runGateway(s.gatewayConfig("edge"))
	time.Sleep(shortLifetime * 2 / 3)
	return func() { denied.Store(false) }
}

func expireGateway(s *scene) func() {
	var denied atomic.Bool
	denied.Store(true)
	s.fleet = agenttest.New(s.t, denyRenewals(&denied))
	cfg := s.gatewayConfig("edge")
	s.must(s.runGateway(cfg).stop())
	cfg.Token = ""
	g := s.runGateway(cfg)
	time.Sleep(shortLifetime)
	return func() {
		denied.Store(false)
		s.must(g.stop())
		cfg.Token = s.gatewayConfig("edge").Token
		s.runGateway(cfg)
	}
}
