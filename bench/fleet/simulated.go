package main

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"time"

	"golang.org/x/net/http2/hpack"
	coordinationv1 "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/certs/trust"
	"github.com/keelson-dev/keelson/internal/host/hostnet"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

const (
	benchAPI  = "/apis/bench.keelson.dev/v1"
	leasesAPI = "/apis/coordination.k8s.io/v1/namespaces/" + agentapi.LeaseNamespace + "/leases"

	// These are the times of package agent and its client.
	retryDelay      = 2 * time.Second
	minPatience     = 5 * time.Second
	soleDialTimeout = 30 * time.Second
	nextDialTimeout = 5 * time.Second // if there are other servers
	minWatch        = 5 * time.Minute
	trustInterval   = 10 * time.Minute
)

// simulated sends what an agent sends, from one goroutine. It has no files, and serves no logs.
type simulated struct {
	id      agentapi.ID
	tls     *tls.Config
	dialer  agentDialer
	backoff hostnet.Backoff
	servers []string
	at      int // the index of the current server, modulo their number
	timeout time.Duration

	conn              *h2Conn   // nil while it is not connected
	heartbeats, watch *h2Stream // never nil while it is connected

	beat               agentapi.Heartbeat
	acknowledged, poll time.Time
	took               time.Duration // the last heartbeat
	revision           string        // of the watch
	bound              []string      // the units that it has yet to run
}

// register creates the agent's object and Lease, or completes an earlier attempt.
func (s *simulated) register(ctx context.Context) error {
	if err := s.connect(ctx); err != nil {
		return err
	}
	m := newMachine(s.id.Name)
	status, path := m.Status, benchAPI+"/machines/"+m.Name
	putStatus := func() error {
		m.Status = status
		return s.call("PUT", path+"/status", m)
	}
	err := s.call("POST", benchAPI+"/machines", m)
	if err == nil {
		err = putStatus()
	}
	for isConflict(err) {
		if err = s.call("GET", path, m); err == nil {
			err = putStatus()
		}
	}
	if err != nil {
		return err
	}
	err = s.writeLease("POST", leasesAPI, &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Name: s.id.Lease()}})
	if isConflict(err) {
		return s.renewLease()
	}
	return err
}

func isConflict(err error) bool {
	failed, _ := errors.AsType[statusError](err)
	return failed.code == "409"
}

func (s *simulated) run(ctx context.Context) error {
	for {
		err := s.connect(ctx)
		for err == nil {
			err = s.step()
		}
		s.leaveIfFailed(err)
		time.Sleep(retryDelay - rand.N(retryDelay/2))
	}
}

// leaveIfFailed closes the connection if it is broken, or if another server may do better.
func (s *simulated) leaveIfFailed(err error) {
	failed, _ := errors.AsType[statusError](err)
	moves := len(s.servers) > 1 && (errors.Is(err, errLate) || failed.code == "503")
	if s.conn != nil && (s.conn.err != nil || moves) {
		_ = s.conn.Close()
		s.conn = nil
		s.at++
	}
}

// connect tries each server once, unless the agent is connected.
func (s *simulated) connect(ctx context.Context) (err error) {
	for tried := 0; s.conn == nil && tried < len(s.servers); tried++ {
		if err = s.dial(ctx, s.servers[s.at%len(s.servers)]); err != nil {
			s.at++
		}
	}
	return err
}

func (s *simulated) dial(ctx context.Context, address string) error {
	timeout := soleDialTimeout
	if len(s.servers) > 1 {
		timeout = nextDialTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	plain, err := s.backoff.Dial(ctx, address, func(ctx context.Context) (net.Conn, error) { return s.dialer.dial(ctx, "tcp", address) })
	if err != nil {
		return err
	}
	conn, done := tls.Client(plain, s.tls), make(chan error)
	go func() { done <- conn.HandshakeContext(ctx) }() // this keeps the agent's own stack small
	if err := <-done; err != nil {
		_ = plain.Close()
		return err
	}
	s.conn, s.heartbeats, s.watch = newH2Conn(conn), &h2Stream{ended: true}, &h2Stream{ended: true}
	return nil
}

// step does the next thing that is due, or waits until there is one.
func (s *simulated) step() error {
	next := s.acknowledged.Add(s.timeout / 4)
	switch {
	case s.heartbeats.ended || !time.Now().Before(next):
		return s.sendHeartbeat()
	case s.watch.hasLine():
		return s.noteEvent(s.watch.takeLine())
	case s.watch.ended:
		return s.openWatch()
	case len(s.bound) > 0:
		return s.runUnit()
	case time.Now().After(s.poll):
		s.poll = time.Now().Add(trustInterval)
		_ = s.call("GET", "/api/v1/namespaces/default/endpoints/kubernetes", nil) // they need not exist
		return s.call("GET", "/api/v1/namespaces/kube-public/configmaps/"+trust.MapName+s.dialer.generator.cfg.Credentials.CAHash, nil)
	}
	_ = s.conn.await(next, func() bool { return s.watch.hasLine() || s.watch.ended || s.heartbeats.ended })
	return s.conn.err
}

func (s *simulated) deadline() time.Time {
	base := max(s.timeout/4, minPatience)
	wait := s.backoff.Timeout(base, s.took)
	if len(s.servers) > 1 {
		wait = agentapi.WaitBeforeFailover(wait, time.Since(s.acknowledged), s.timeout)
	}
	return time.Now().Add(max(base, wait))
}

func (s *simulated) call(method, path string, object any) error {
	return s.conn.call(method, path, object, s.deadline())
}

func (s *simulated) sendHeartbeat() error {
	sent, first := time.Now(), s.beat.Session == ""
	defer func() { s.took = time.Since(sent) }()
	s.beat.Late = !first && sent.Sub(s.acknowledged) >= s.timeout/2
	message, err := json.Marshal(s.beat)
	if err != nil {
		return err
	}
	if s.heartbeats.ended {
		path := benchAPI + "/machines/" + s.id.Name + "/" + agentapi.HeartbeatSubresource
		s.heartbeats = s.conn.open("POST", path, hpack.HeaderField{Name: "expect", Value: "100-continue"})
	}
	stream := s.heartbeats
	s.conn.write(stream, append(message, '\n'), false)
	if err := s.conn.await(s.deadline(), func() bool { return stream.hasLine() || stream.ended }); !stream.hasLine() {
		s.conn.cancel(stream)
		return cmp.Or(err, stream.failure())
	}
	var ack agentapi.Acknowledgment
	if err := json.Unmarshal(stream.takeLine(), &ack); err != nil {
		return err
	}
	s.beat.Session, s.acknowledged = ack.Session, sent
	s.backoff.Succeeded(time.Duration(ack.BackoffSeconds)*time.Second, 0)
	if first || !ack.RenewLease {
		return nil
	}
	return s.renewLease()
}

func (s *simulated) renewLease() error {
	lease, path := new(coordinationv1.Lease), leasesAPI+"/"+s.id.Lease()
	if err := errors.Join(s.call("GET", path, lease), s.call("GET", benchAPI+"/machines/"+s.id.Name, nil)); err != nil {
		return err
	}
	return s.writeLease("PUT", path, lease)
}

func (s *simulated) writeLease(method, path string, lease *coordinationv1.Lease) error {
	lease.Spec.RenewTime = new(metav1.NowMicro())
	agentapi.SetState(lease, agentapi.State{Runs: []string{jobs.Kind().String()}, Features: agentapi.Features()})
	err := s.call(method, path, lease)
	if err == nil {
		s.beat.Renewed = lease.Spec.RenewTime.UnixMicro()
	}
	return err
}

func (s *simulated) openWatch() error {
	s.watch = s.conn.open("GET", fmt.Sprintf(
		"%s/jobs?watch=true&allowWatchBookmarks=true&fieldSelector=%s%%3D%s&resourceVersion=%s&timeoutSeconds=%.0f",
		benchAPI, agentapi.UnitField, s.id.Name, s.revision, (minWatch+rand.N(minWatch)).Seconds()))
	err := s.conn.await(s.deadline(), func() bool { return s.watch.status != "" || s.watch.ended })
	return cmp.Or(err, s.watch.failure())
}

func (s *simulated) noteEvent(line []byte) error {
	var event struct {
		Type   string
		Object job
	}
	switch err := json.Unmarshal(line, &event); {
	case event.Type == "ERROR":
		s.revision = ""
		return nil
	case err != nil:
		return err
	}
	s.revision = event.Object.ResourceVersion
	if event.Type == "ADDED" && event.Object.Status.Phase == agent.Bound {
		s.bound = append(s.bound, event.Object.Name)
	}
	return nil
}

// runUnit reports that the oldest bound unit has started, and unless it is resident, that it has succeeded.
func (s *simulated) runUnit() error {
	j, path := jobs.New(), benchAPI+"/namespaces/default/jobs/"+s.bound[0]
	err := s.call("GET", path, j)
	status := &j.Status
	if err == nil && status.Phase == agent.Bound {
		status.Phase, status.Ready, status.Reason, status.Message = agent.Running, true, "", ""
		status.Starts, status.StartedAt, status.StartedGeneration = status.Starts+1, new(metav1.Now()), j.Generation
		err = s.call("PUT", path+"/status", j)
	}
	if err == nil && status.Phase == agent.Running && !j.Spec.Resident {
		status.Phase, status.Ready = agent.Succeeded, false
		err = s.call("POST", fmt.Sprintf("%s/%s?omitted=0&fence=%d", path, agentapi.SavedLogSubresource, status.Fence), nil)
		err = errors.Join(err, s.call("PUT", path+"/status", j))
	}
	if err == nil {
		s.bound = s.bound[1:]
	}
	return err
}
