package clustersim_test

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/gateway"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/gatewayapi"
)

const (
	gatewayUser = "gateway"

	certificatesOutlived = "run that outlived its certificates"
	gatewayOutlived      = "request through a gateway after its first certificate"
)

// gatewayRun is one run of the gateway that has its own process.
type gatewayRun struct {
	*process
	expiry time.Time // of the certificate with which it started

	killedAt time.Time // main goroutine only; zero while it runs

	mu         sync.Mutex
	acceptedAt time.Time // when the members last accepted its credentials after expiry, or else expiry
	rejected   bool      // they have not since
}

// drawInfrastructure decides whether the seed has a gateway in its own process, and whether it outlives its certificates.
func (s *service) drawInfrastructure() {
	s.hasGateway = s.rand.IntN(4) > 0 || s.trigger.remoteGateway
	if s.rand.IntN(8) == 0 {
		s.lifetime = shortLifetime + s.span().Round(time.Second) // with less, an agent's time for renewing is shorter than a failover
	}
}

// startRemoteGateway installs the gateway that has its own process, if the seed has one. It joins, unless the seed can use the kubeconfig
// of a released one, which is neither renewed nor missed.
func (s *service) startRemoteGateway() (stop func()) {
	if !s.hasGateway {
		return func() {}
	}
	s.authorizeGateway(gatewayUser)
	s.gatewayDir = s.newDir()
	s.must("create a directory", os.Mkdir(s.gatewayDir, 0o700))
	if s.lifetime == 0 && !s.trigger.remoteGateway && s.seed%3 == 0 {
		s.launchReleasedGateway()
	} else {
		var err error
		s.gatewayToken, err = s.servers[0].running.Load().plane.GatewayToken(s.ctx, forever)
		s.must("create a token", err)
		s.launchGateway()
	}
	return func() {
		for _, run := range s.gatewayRuns {
			run.cancel()
		}
	}
}

// launchGateway joins, and runs a gateway that reaches the members over HTTPS.
func (s *service) launchGateway() {
	p := s.newProcess("the remote gateway", gatewayHost)
	id, err := gateway.Join(s.ctx, gateway.JoinConfig{
		Name: gatewayUser, DataDir: s.gatewayDir, Servers: s.serverURLs(), CAHash: s.caHash,
		Token: s.gatewayToken, Dial: p.sockets.dial, Logger: s.logger(p.name),
	})
	if !s.must("join as a gateway", err) {
		return
	}
	path := filepath.Join(gatewayapi.CertificateDir(s.gatewayDir), "client.pem")
	cert, err := tls.LoadX509KeyPair(path, path)
	if !s.must("read the gateway's certificate", err) {
		return
	}
	run := &gatewayRun{process: p, expiry: cert.Leaf.NotAfter, acceptedAt: cert.Leaf.NotAfter, rejected: true}
	s.gatewayRuns = append(s.gatewayRuns, run)
	s.launch(p, func(ctx context.Context) error {
		var running sync.WaitGroup
		running.Go(func() { run.probeCredentials(ctx, id.Client()) })
		running.Go(func() { s.serveGateway(ctx, p, id.Client()) })
		err := id.Run(ctx)
		p.cancel()
		running.Wait()
		return errors.Join(err, id.Close())
	})
}

// launchReleasedGateway runs a command of the application with a kubeconfig.
func (s *service) launchReleasedGateway() {
	path := filepath.Join(s.gatewayDir, "kubeconfig")
	_, err := s.administer(s.ctx, "kubeconfig", "create", gatewayUser, "--group", agentapi.GatewayGroup, "--file", path)
	s.must("create a kubeconfig", err)
	run := &gatewayRun{process: s.newProcess("the remote gateway", gatewayHost), expiry: time.Now().Add(forever)}
	s.gatewayRuns = append(s.gatewayRuns, run)
	commands := s.newCommands()
	serve := func(ctx context.Context, c client.Client, _ string, _ []string) error {
		s.serveGateway(ctx, run.process, c)
		return nil
	}
	commands.Root.AddCommand(commands.WithClient(&cobra.Command{Use: "gateway"}, serve))
	s.launch(run.process, func(ctx context.Context) error {
		_, err := execute(ctx, commands, run.sockets.dial, "gateway", "--kubeconfig", path)
		return err
	})
}

// probeCredentials finds out whether the gateway's client works after its first certificate, however it may have renewed it.
func (g *gatewayRun) probeCredentials(ctx context.Context, c client.Client) {
	const interval = 10 * time.Second
	for sleep(ctx, time.Until(g.expiry)); ctx.Err() == nil; sleep(ctx, interval) {
		began := time.Now()
		attempt, cancel := context.WithTimeout(ctx, interval)
		_, err := client.For(c, daemons).List(attempt, client.Cached())
		cancel()
		g.mu.Lock()
		if err == nil {
			g.acceptedAt, g.rejected = began, false
		} else if ctx.Err() == nil {
			g.rejected = true
		}
		g.mu.Unlock()
	}
}

// lockedOutSince reports whether the gateway has lost its access with its certificate, and when.
func (g *gatewayRun) lockedOutSince() (time.Time, bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.acceptedAt, g.rejected && time.Now().After(g.expiry)
}

// excuseLapsedRenewals excuses the requests that may have met an agent whose certificate expired for lack of a quorum. Agents renew when
// a third of the lifetime is left. The apps must just have recovered.
func (s *service) excuseLapsedRenewals() {
	if s.lifetime == 0 || s.trigger.name != "quorum-loss" {
		return
	}
	from, until, excused := s.triggeredAt.Add(s.lifetime/3-time.Second), time.Now(), s.excused
	if from.Before(until) {
		s.excused = func(q *request) bool {
			return excused(q) || (q.ended.After(from) && q.began.Before(until.Add(s.timeout)))
		}
	}
}

// outliveCertificates continues until the first certificates of the members, the agents and the gateway have been expired for long
// enough that the status was sampled.
func (s *service) outliveCertificates() {
	if s.lifetime == 0 || s.ctx.Err() != nil {
		return
	}
	expiry, overtime := s.triggeredAt.Add(s.lifetime), samplePeriod // at the latest
	if s.hasGateway {
		expiry, overtime = s.gatewayRuns[0].expiry, problemBound+samplePeriod+time.Second
	}
	s.pauseClients(time.Until(expiry) - 2*denseBefore)
	s.sleep(time.Until(expiry))
	s.verdict.tellf(nil, "the first certificates have expired, after %v", s.lifetime)
	s.sleep(time.Until(expiry.Add(overtime)))
	s.count(certificatesOutlived, 1)
}

// judgeCertificates reports the requests that failed because the gateway's certificate had expired. It marks that gateway as gone, so
// that no other check judges them, and must therefore come first. The clients must have stopped.
func (s *service) judgeCertificates() {
	for _, run := range s.gatewayRuns {
		since, lockedOut := run.lockedOutSince()
		for _, q := range s.record.requests {
			if q.through.process != run.process || q.ended.Before(run.expiry) || q.through.closedBy(q.ended) {
				continue
			}
			s.count(gatewayOutlived, 1)
			if failed := q.err != nil && !q.app.has("array"); failed && lockedOut && !q.ended.Before(since) {
				s.verdict.reportAtf(q.ended, certificateCheck, q.app, "%s fails after the gateway's certificate has expired: %v", q, q.err)
			}
		}
		if lockedOut {
			s.entrances.close(run.process, since)
			s.breakdowns = append(s.breakdowns, breakdown{
				check: expiryProblemCheck, what: "the gateway's certificate is expired", names: []string{gatewayUser}, isFailure: true,
				from: since, until: cmp.Or(run.killedAt, time.Now()),
			})
		}
	}
}

// killGateway kills the remote gateway, and starts it again.
func (s *service) killGateway() {
	run := s.gatewayRuns[0]
	s.gatewayDir, run.killedAt = s.kill(run.process, s.gatewayDir, s.rand.IntN(2) == 0), time.Now()
	s.suffer(breakdown{what: "the remote gateway is dead", names: []string{gatewayUser}, isFailure: true})
	s.launchGateway()
	s.sleep(2 * failoverTime)
}

// freezeGateway makes the remote gateway silent. Its clients use the others meanwhile, as behind a load balancer.
func (s *service) freezeGateway() {
	run := s.gatewayRuns[0]
	s.net.separate(gatewayHost, anyHost)
	frozen := s.entrances.close(run.process, time.Now())
	s.suffer(breakdown{what: "the remote gateway is frozen", names: []string{gatewayUser}, isFailure: true})
	s.repair()
	s.sleep(failoverTime)
	for _, e := range frozen {
		s.entrances.add(&entrance{process: e.process, transport: e.transport, reports: e.reports})
	}
	s.sleep(2 * failoverTime)
}
