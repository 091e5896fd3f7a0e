package outages

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"time"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/store"
)

var errInjected = errors.New("the injected fault")

// startSite returns the member that runs the controllers. The operator looks at the first of the others.
func (s *scene) startSite(cfg controlplane.Config) (leader *Member, others []*Member) {
	s.site = NewSite(s.t, cfg)
	lease, err := client.For(s.site.X.Client(), kind.Lease).Get(s.t.Context(), "kube-system", "keelson")
	s.must(err)
	for _, m := range []*Member{s.site.Z, s.site.Y, s.site.X} {
		if m.Name == *lease.Spec.HolderIdentity {
			leader = m
		} else {
			others = append(others, m)
		}
	}
	s.member = others[0]
	return leader, others
}

func (s *scene) heal() { s.site.Silence(nil) }

func (s *scene) moveRaftLeader(to *Member) {
	st, err := to.Store(s.t.Context())
	s.must(err)
	if status, _ := st.Status(s.t.Context()); !status.Leader {
		s.must(st.TransferLeadership(s.t.Context(), to.Name))
	}
}

func cutOffMember(s *scene) func() {
	s.startSite(controlplane.Config{})
	s.site.Isolate(s.member.Name)
	time.Sleep(15 * time.Second) // during an election, the remedy is to wait
	return s.heal
}

func cutLinkToControllers(s *scene) func() {
	leader, others := s.startSite(controlplane.Config{})
	s.moveRaftLeader(others[1])
	s.site.Silence(func(a, b string) bool { return a == leader.Name && b == s.member.Name })
	return s.heal
}

func loseMember(s *scene) func() {
	s.startSite(controlplane.Config{})
	s.member = s.site.Z
	s.site.Y.Stop()
	return func() { s.must(s.plane().RemoveMember(s.t.Context(), "y")) }
}

// slowListener reads each connection at 10 kB/s while slow is set.
type slowListener struct {
	net.Listener
	slow *atomic.Bool
}

type slowConn struct {
	net.Conn
	slow *atomic.Bool
}

func (l slowListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return slowConn{Conn: conn, slow: l.slow}, err
}

func (c slowConn) Read(p []byte) (int, error) {
	if !c.slow.Load() {
		return c.Conn.Read(p)
	}
	n, err := c.Conn.Read(p[:min(len(p), 1000)])
	time.Sleep(time.Duration(n) * 100 * time.Microsecond)
	return n, err
}

func slowDownMember(s *scene) func() {
	slow := map[string]*atomic.Bool{"x": {}, "y": {}, "z": {}}
	leader, others := s.startSite(controlplane.Config{Store: func(cfg *store.Config) {
		cfg.Listener = slowListener{Listener: cfg.Listener, slow: slow[cfg.Name]}
	}})
	s.moveRaftLeader(leader)
	slow[others[1].Name].Store(true)
	for i := range 300 {
		s.createFiller(fmt.Sprint("filler-", i), 5000)
	}
	return func() { slow[others[1].Name].Store(false) }
}

// join starts a member that has a data directory, and joins by token unless it is the first.
func (s *scene) join(m *Member, dir string, through *Member) {
	cfg := controlplane.Config{DataDir: dir, Listener: s.site.listen(m.Name, m.Address)}
	cfg.Join.Dial = s.site.Dialer(m.Name)
	var err error
	if through != nil {
		cfg.Join.Servers = []string{"https://" + through.Address}
		cfg.Join.CAHash, err = through.CAHash(s.t.Context())
		s.must(err)
		cfg.Join.Token, err = through.MemberToken(s.t.Context(), time.Hour)
		s.must(err)
	}
	m.ControlPlane, err = controlplane.New(cfg)
	s.must(err)
	m.Stop = s.site.background(m.Run)
	s.must(m.Ready(s.t.Context()))
}

// joinMembers starts x and y, and returns the data directory of x.
func (s *scene) joinMembers() string {
	member := func(name string, i int) *Member {
		return &Member{Name: name, Address: fmt.Sprintf("192.0.2.%d:6443", i)}
	}
	s.site = &Site{network: newNetwork(), X: member("x", 1), Y: member("y", 2), Z: member("z", 3), t: s.t}
	dir := s.t.TempDir()
	s.join(s.site.X, dir, nil)
	s.join(s.site.Y, s.t.TempDir(), s.site.X)
	s.member = s.site.Y
	return dir
}

func joinOneMember(s *scene) func() {
	s.joinMembers()
	return func() { s.join(s.site.Z, s.t.TempDir(), s.site.X) }
}

func foundCluster(s *scene) func() {
	dir := s.joinMembers()
	s.join(s.site.Z, s.t.TempDir(), s.site.X)
	return func() {
		s.site.X.Stop()
		s.join(s.site.X, dir, s.site.Y)
	}
}

func wipeFounder(s *scene) func() {
	s.joinMembers()
	s.join(s.site.Z, s.t.TempDir(), s.site.X)
	s.site.X.Stop()
	s.join(s.site.X, s.t.TempDir(), nil)
	s.member = s.site.X
	return func() { s.must(s.site.Y.RemoveMember(s.t.Context(), store.FirstMember)) } // it keeps running, to show the end
}

func fillDiskOf(s *scene, cfg controlplane.Config) func() {
	_, others := s.startSite(cfg)
	others[1].disk.SetFull(true)
	return func() { others[1].disk.SetFull(false) }
}

func fillDisk(s *scene) func() { return fillDiskOf(s, controlplane.Config{}) }

func nearlyFillDisk(s *scene) func() {
	return fillDiskOf(s, controlplane.Config{Store: func(cfg *store.Config) { cfg.MinFreeBytes = 1 }})
}

func (s *scene) createFiller(name string, size int) {
	var text strings.Builder // which members cannot compress
	for text.Len() < size {
		text.WriteString(rand.Text())
	}
	m := kind.Lease.New()
	m.Namespace, m.Name, m.Annotations = "default", name, map[string]string{"k": text.String()}
	_, err := client.For(s.client(), kind.Lease).Create(s.t.Context(), m)
	s.must(err)
}

func fillQuota(s *scene) func() {
	s.fleet = agenttest.New(s.t, controlplane.Config{StorageQuota: 4 << 20})
	created := 0
	for ; s.plane().Health() == nil; created++ {
		s.createFiller(fmt.Sprint("filler-", created), 50_000)
	}
	return func() {
		for i := range created {
			s.must(client.For(s.client(), kind.Lease).Delete(s.t.Context(), "default", fmt.Sprint("filler-", i)))
		}
	}
}

func rejectManifest(s *scene) func() {
	var repaired atomic.Bool
	reject := admission.Plugin{Name: "Reject", Validate: func(_ context.Context, r *admission.Request) error {
		if r.Object != nil && r.Object.GetName() == "seed" && !repaired.Load() {
			return errInjected
		}
		return nil
	}}
	const manifest = "{apiVersion: coordination.k8s.io/v1, kind: Lease, metadata: {namespace: default, name: seed}}"
	s.startSite(controlplane.Config{Admission: []admission.Plugin{reject}, Manifest: manifest})
	return func() { repaired.Store(true) }
}

func (s *scene) rotateCA(first controlplane.CARotation, further ...string) {
	s.must(s.plane().RotateCA(s.t.Context(), first))
	for _, step := range further {
		s.must(s.plane().RotateCA(s.t.Context(), controlplane.CARotation{Step: step}))
	}
}

// ageCA supplies a CA that has some of its 100 days left.
func ageCA(days int) func(*scene) func() {
	return func(s *scene) func() {
		s.fleet = agenttest.New(s.t, controlplane.Config{})
		key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
		s.must(err)
		template := &x509.Certificate{
			Subject: pkix.Name{CommonName: "ours"}, NotBefore: time.Now().AddDate(0, 0, days-100), NotAfter: time.Now().AddDate(0, 0, days),
			IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
		}
		cert, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
		s.must(err)
		keyBytes, err := x509.MarshalPKCS8PrivateKey(key)
		s.must(err)
		encode := func(name string, der []byte) string {
			return string(pem.EncodeToMemory(&pem.Block{Type: name, Bytes: der}))
		}
		trust := controlplane.CARotation{Step: "trust", Certificate: encode("CERTIFICATE", cert), Key: encode("PRIVATE KEY", keyBytes)}
		s.rotateCA(trust, "issue", "retire")
		return func() { s.rotateCA(controlplane.CARotation{Step: "trust"}, "issue", "retire") }
	}
}

func beginRotation(s *scene) func() {
	s.fleet = agenttest.New(s.t, controlplane.Config{})
	s.rotateCA(controlplane.CARotation{Step: "trust"})
	return func() { s.rotateCA(controlplane.CARotation{Step: "issue"}, "retire") }
}

func omitBackups(s *scene) func() {
	s.startSite(controlplane.Config{})
	return func() {
		s.site.cfg.Backups.Dir = s.t.TempDir()
		s.member.Stop()
		s.site.Start(s.member)
	}
}

// faultyStorage is a directory of backups.
type faultyStorage struct {
	controlplane.BackupStorage
	failsPuts, failsDeletes, corrupts atomic.Bool
}

func (f *faultyStorage) Put(ctx context.Context, name string, content io.Reader) error {
	if f.failsPuts.Load() {
		return errInjected
	}
	if f.corrupts.Load() {
		content = io.MultiReader(strings.NewReader("noise"), content)
	}
	return f.BackupStorage.Put(ctx, name, content)
}

func (f *faultyStorage) Delete(ctx context.Context, name string) error {
	if f.failsDeletes.Load() {
		return errInjected
	}
	return f.BackupStorage.Delete(ctx, name)
}

// withFaultyStorage returns a function that ends the fault, and takes a backup.
func (s *scene) withFaultyStorage(fault func(*faultyStorage) *atomic.Bool) func() {
	storage := &faultyStorage{BackupStorage: controlplane.BackupDir(s.t.TempDir())}
	fault(storage).Store(true)
	s.fleet = agenttest.New(s.t, controlplane.Config{Backups: controlplane.BackupSchedule{Storage: storage, Unencrypted: true, Keep: 1}})
	return func() {
		fault(storage).Store(false)
		s.saveBackup()
	}
}

func (s *scene) saveBackup() {
	time.Sleep(time.Second)
	_, err := s.plane().SaveBackup(s.t.Context())
	s.must(err)
}

func failUploads(s *scene) func() {
	return s.withFaultyStorage(func(f *faultyStorage) *atomic.Bool { return &f.failsPuts })
}

func failDeletions(s *scene) func() {
	remedy := s.withFaultyStorage(func(f *faultyStorage) *atomic.Bool { return &f.failsDeletes })
	s.saveBackup()
	return remedy
}

func corruptBackup(s *scene) func() {
	return s.withFaultyStorage(func(f *faultyStorage) *atomic.Bool { return &f.corrupts })
}
