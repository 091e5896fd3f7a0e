package gateways

import (
	"context"
	"sync"
	"time"

	"go.uber.org/zap"
	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/gatewayapi"
)

// Received is a report that a member has accepted. Members of different releases exchange it.
type Received struct {
	User   string            `json:"user"`
	Joined string            `json:"joined,omitempty"` // the gateway's name, if it has joined
	Report gatewayapi.Report `json:"report"`
}

// Config configures a Monitor.
type Config struct {
	Client client.Client
	Logger *zap.Logger

	// CertificateLifetime is how long a stopped gateway keeps its record. After that it cannot return without a token.
	CertificateLifetime time.Duration
}

// Monitor receives the reports of one leadership term. It is safe for concurrent use.
//
// It measures silence in its own rounds, not by the clock. So a new leader, or one that was paused, gives each gateway a whole timeout.
type Monitor struct {
	cfg     Config
	leases  client.Typed[*coordinationv1.Lease]
	records *controller.Informer[*coordinationv1.Lease]

	certificates certificateTroubles

	mu     sync.Mutex
	silent map[string]time.Duration // by the name of a running gateway
}

// NewMonitor adds a Monitor to a manager. It runs while the manager leads.
func NewMonitor(m *controller.Manager, cfg Config) (*Monitor, error) {
	monitor := &Monitor{cfg: cfg, leases: client.For(cfg.Client, kind.Lease), silent: map[string]time.Duration{}}
	return monitor, m.Optionally(func() error {
		selection := controller.InformerConfig{Namespace: gatewayapi.RecordNamespace, LabelSelector: gatewayapi.StateLabel}
		monitor.records = controller.SelectedInformer(m, kind.Lease, selection)
		m.Add(controller.RunnableFunc(monitor.run))
		return nil
	})
}

// Records returns the Leases of the gateways that have joined. They are shared and read-only.
func (m *Monitor) Records(ctx context.Context) []*coordinationv1.Lease {
	_ = m.records.Wait(ctx) // an informer's failure is reported as a separate problem
	return m.records.List()
}

// CertificateTroubles returns what is wrong with the HTTPS certificates of gateways, whether they have joined or not.
func (m *Monitor) CertificateTroubles() []gatewayapi.CertificateTrouble {
	return m.certificates.current(time.Now())
}

// Receive handles a report. It writes nothing unless a gateway's state changes.
func (m *Monitor) Receive(ctx context.Context, r Received) error {
	m.certificates.add(r.User, r.Report.Certificates, time.Now())
	if r.Joined == "" || r.Report.Presence.Process == "" {
		return nil
	}
	return m.notePresence(ctx, r.Joined, r.Report.Presence)
}

func (m *Monitor) notePresence(ctx context.Context, name string, p gatewayapi.Presence) error {
	m.mu.Lock()
	delete(m.silent, name)
	m.mu.Unlock()
	next := gatewayapi.Record{Name: name, State: gatewayapi.Running, Since: time.Now()}
	cached, _ := m.records.Get(gatewayapi.RecordNamespace, gatewayapi.LeaseName(name))
	switch {
	case p.Failed:
		next.State, next.Process = gatewayapi.Lost, p.Process
	case p.Stopped:
		next.State, next.Process = gatewayapi.Stopped, p.Process
	case gatewayapi.RecordOf(cached).State == next.State:
		return nil
	}
	lease, err := m.leases.Get(ctx, gatewayapi.RecordNamespace, gatewayapi.LeaseName(name))
	if apierrors.IsNotFound(err) {
		lease, err = &coordinationv1.Lease{}, nil
	}
	if err != nil {
		return err
	}
	stored := gatewayapi.RecordOf(lease)
	overtaken := stored.Process == p.Process // by the report of its stop
	if overtaken || stored.State == next.State {
		return nil
	}
	return m.write(ctx, lease, next)
}

// write fails if the Lease has changed since it was read.
func (m *Monitor) write(ctx context.Context, lease *coordinationv1.Lease, r gatewayapi.Record) (err error) {
	lease = lease.DeepCopy()
	r.WriteTo(lease)
	if lease.ResourceVersion == "" {
		_, err = m.leases.Create(ctx, lease)
	} else {
		_, err = m.leases.Update(ctx, lease)
	}
	if err == nil {
		m.cfg.Logger.Info("the state of a gateway has changed", zap.String("gateway", r.Name), zap.String("state", string(r.State)))
	}
	return err
}

func (m *Monitor) run(ctx context.Context) error {
	for rungroup.Sleep(ctx, gatewayapi.ReportInterval) {
		for _, lease := range m.countSilence() {
			if err := m.expire(ctx, lease); err != nil { // the next round tries again
				m.cfg.Logger.Debug("cannot update the record of a gateway", zap.String("lease", lease.Name), zap.Error(err))
			}
		}
	}
	return nil
}

// countSilence adds a round to the silence of each running gateway, and returns the records that are out of date.
func (m *Monitor) countSilence() (expired []*coordinationv1.Lease) {
	leases := m.records.List()
	m.mu.Lock()
	defer m.mu.Unlock()
	silent := map[string]time.Duration{}
	for _, lease := range leases {
		r := gatewayapi.RecordOf(lease)
		if r.State == gatewayapi.Running {
			silent[r.Name] = m.silent[r.Name] + gatewayapi.ReportInterval
		}
		if silent[r.Name] > gatewayapi.Timeout || (r.State == gatewayapi.Stopped && time.Since(r.Since) > m.cfg.CertificateLifetime) {
			expired = append(expired, lease)
		}
	}
	m.silent = silent
	return expired
}

func (m *Monitor) expire(ctx context.Context, lease *coordinationv1.Lease) error {
	ctx, cancel := context.WithTimeout(ctx, gatewayapi.ReportInterval)
	defer cancel()
	r := gatewayapi.RecordOf(lease)
	if r.State == gatewayapi.Stopped {
		return m.leases.Delete(ctx, lease.Namespace, lease.Name, client.IfVersion(lease.ResourceVersion))
	}
	return m.write(ctx, lease, gatewayapi.Record{Name: r.Name, State: gatewayapi.Lost, Since: time.Now()})
}
