package clustersim_test

import (
	"context"
	"crypto/tls"
	"errors"
	"path/filepath"
	"sync/atomic"
	"testing/synctest"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// shortLifetime is the lifetime of the certificates in a fleet in which they can expire.
const shortLifetime = time.Minute

// defects are the faults of a machine, whichever process runs on it.
type defects struct {
	result    atomic.Pointer[error]     // what each unit returns as soon as it starts, which may be nil
	fullSince atomic.Pointer[time.Time] // nil while the disk has space
	skew      atomic.Int64              // of the wall clock, as a time.Duration
}

func (d *defects) repair() {
	d.result.Store(nil)
	d.fullSince.Store(nil)
	d.skew.Store(0)
}

// withDefects returns the context through which an agent sees the machine's disk and clock.
func (m *machine) withDefects(ctx context.Context) context.Context {
	ctx = agentapi.WithFullDisk(ctx, func() bool {
		full := m.fullSince.Load() != nil
		if full {
			m.fleet.count(fullDiskUsed, 1)
		}
		return full
	})
	return agentapi.WithClockSkew(ctx, func() time.Duration {
		skew := time.Duration(m.skew.Load())
		if skew != 0 {
			m.fleet.count(wrongClockRead, 1)
		}
		return skew
	})
}

// clone returns a new machine with a copy of the disk. It does not start it.
func (m *machine) clone() *machine {
	f := m.fleet
	synctest.Wait()
	clone := f.addMachine(m.name)
	f.notef("%s is a clone of %s", clone.host, m.current.name)
	f.must("copy "+m.dir, copyTree(clone.dir, m.dir))
	clone.original = m.original
	m.original.cloned.Store(true)
	if !m.current.joined.Load() || m.current.replaced.Load() { // each copy may enroll by itself
		f.removable.Store(m.name, true)
	}
	return clone
}

// replace switches the machine off, and returns an empty one with its name. It does not start it.
func (m *machine) replace() *machine {
	m.fleet.removable.Store(m.name, true)
	m.crash(true)
	m.fleet.sleep(m.fleet.timeout + m.fleet.raceOrSpan(instant))
	return m.fleet.addMachine(m.name)
}

var errBrokenMachine = errors.New("a library is missing")

func (m *machine) breakUnits(result error) {
	m.fleet.notef("units on %s exit at once, with the error %v", m.current.name, result)
	m.result.Store(&result)
}

func (m *machine) fillDisk() {
	m.fleet.notef("the disk of %s is full", m.current.name)
	m.fullSince.CompareAndSwap(nil, new(time.Now()))
	m.fleet.history.noteFilledDisk(m.name)
}

// skewClock sets the clock back or forward. Half of the time, that happens at a reboot.
func (m *machine) skewClock() {
	const year = 365 * 24 * time.Hour
	skew := pick(m.fleet.rand, -30*year, -5*time.Hour, 5*time.Hour, 20*year)
	m.fleet.notef("the clock of %s is off by %v", m.current.name, skew)
	m.skew.Store(int64(skew))
	m.maybeReboot()
}

func (m *machine) maybeReboot() {
	if m.fleet.rand.IntN(2) == 0 {
		m.crash(false)
		m.start()
	}
}

// certificateExpiry returns when the client certificate on the disk expires, or the zero time if there is none.
func (m *machine) certificateExpiry() time.Time {
	path := filepath.Join(m.dir, "pki", "client.pem")
	cert, err := tls.LoadX509KeyPair(path, path)
	if err != nil {
		return time.Time{}
	}
	return cert.Leaf.NotAfter
}

// expireCertificate cuts the machine off until its certificate has expired, if that is a short-lived one.
func (m *machine) expireCertificate() {
	f := m.fleet
	f.cut(m.host)
	synctest.Wait()
	expiry := m.certificateExpiry()
	if expiry.IsZero() || f.lifetime == 0 {
		return
	}
	f.sleep(time.Until(expiry) + time.Second + f.span())
	if m.certificateExpiry().Equal(expiry) {
		f.notef("the certificate of %s has expired", m.current.name)
		f.count(expiredOffline, 1)
	}
	m.maybeReboot()
}

// drain drains an agent as an administrator does, unless a fault prevents that.
func (f *fleet) drain(name string) error {
	proc := f.anyServer().running.Load()
	if proc == nil {
		return errors.New("the member is down")
	}
	ctx, cancel := context.WithTimeout(f.ctx, time.Second)
	defer cancel()
	f.notef("drain %s", name)
	f.history.setDrained(name, true)
	_, err := client.For(proc.plane.Client(), workers).Mutate(ctx, "", name, func(w *worker) error {
		metav1.SetMetaDataLabel(&w.ObjectMeta, agentapi.EvacuateLabel, "true")
		return nil
	})
	if err == nil {
		f.count(agentDrained, 1)
	}
	return err
}

// uncordon ends all drains, including those of names that have no object.
func (f *fleet) uncordon(ctx context.Context) error {
	for _, name := range agentNames {
		if !f.history.drainedSince(name, time.Now()) {
			continue
		}
		record := agentapi.ID{Resource: workers.Kind().String(), Name: name}.DrainLease()
		recordErr := client.For(f.client(), kind.Lease).Delete(ctx, agentapi.LeaseNamespace, record)
		_, err := client.For(f.client(), workers).Mutate(ctx, "", name, func(w *worker) error {
			delete(w.Labels, agentapi.EvacuateLabel)
			return nil
		})
		if err := errors.Join(client.IgnoreNotFound(recordErr), client.IgnoreNotFound(err)); err != nil {
			return err
		}
		if recordErr == nil { // the label may have restored it in between
			return errors.New("the name " + name + " was still drained")
		}
		f.history.setDrained(name, false)
	}
	return nil
}
