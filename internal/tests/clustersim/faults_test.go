package clustersim_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/store"
)

// fault is something that goes wrong until endFaults.
type fault struct {
	name    string
	members int  // number of members that it needs; a standalone control plane does not count
	alone   bool // it makes checks that hold only if there is no other fault, and takes its own time
	inject  func(*simulation)
}

const caRotation = "CA rotation"

var faults = []fault{
	{name: "control plane shutdown", inject: func(s *simulation) { s.anyPlane().stop() }},
	{name: "control plane crash", inject: func(s *simulation) { s.anyPlane().crash(s.rand.IntN(2) == 0) }},
	{name: "control plane crash during start", inject: (*simulation).crashDuringStart},
	{name: "kubelet shutdown", inject: func(s *simulation) { s.anyNode().stop() }},
	{name: "kubelet crash", inject: func(s *simulation) { s.anyNode().crash(false) }},
	{name: "node reboot", inject: func(s *simulation) { s.anyNode().powerOff() }},
	{name: "shutdown of everything", inject: (*simulation).stopEverything},
	{name: "power loss of everything", inject: (*simulation).powerOffEverything},
	{name: "runtime outage", inject: (*simulation).stopRuntime},
	{name: "runtime loses replies", inject: func(s *simulation) { s.anyNode().runtime.flaky.Store(true) }},
	{name: "two-way partition", inject: (*simulation).partition},
	{name: "one-way partition", inject: (*simulation).partitionOneWay},
	{name: caRotation, inject: (*simulation).rotateCA},
	{name: "full disk", members: 1, inject: func(s *simulation) { s.anyPlane().disk.SetFull(true) }},
	{name: "restart with a full disk", members: 1, alone: true, inject: (*simulation).restartWithFullDisk},
	{name: "member without quorum", members: 3, alone: true, inject: (*simulation).isolateMember},
	{name: "member replacement", members: 3, alone: true, inject: (*simulation).replaceMember},
}

// rounds is how often a simulation injects and ends faults.
const rounds = 3

func (s *simulation) injectFaults() {
	possible := slices.DeleteFunc(slices.Clone(faults), func(f fault) bool {
		return f.members > len(s.planes()) || (f.members > 0 && s.planes()[0].disk == nil)
	})
	inject := func(f fault) {
		s.workload.hurry()
		s.sleep(upTo(s.rand, 400*time.Millisecond))
		s.notef("FAULT: %s", f.name)
		f.inject(s)
		s.count(f.name, 1)
	}
	for round := 0; round < rounds && s.ctx.Err() == nil; round++ {
		s.sleep(s.raceOrSpan(4 * time.Second))
		f := pick(s.rand, possible...)
		if round == 0 { // the seeds of each topology take turns, so that a few dozen cover all faults
			f = possible[len(possible)-1-int((s.seed/4*2+s.seed%2)%uint64(len(possible)))]
		}
		inject(f)
		if !f.alone {
			for s.rand.IntN(2) == 0 {
				if other := pick(s.rand, possible...); !other.alone {
					s.sleep(s.raceOrSpan(instant))
					inject(other)
				}
			}
			s.sleep(s.outage())
		}
		s.endFaults()
	}
}

// outage returns how long the faults of a round last. A few end so soon that the repair races with the reactions to them.
func (s *simulation) outage() time.Duration {
	if s.rand.IntN(5) == 0 {
		return upTo(s.rand, time.Second)
	}
	return s.span()
}

// endFaults repairs all machines and checks that they start. Objects that block requests stay.
func (s *simulation) endFaults() {
	if s.ctx.Err() != nil {
		return
	}
	s.notef("faults end")
	s.net.heal()
	for _, n := range s.nodes {
		n.runtime.down.Store(false)
		n.runtime.flaky.Store(false)
		n.start()
	}
	for _, p := range s.planes() {
		if p.disk != nil {
			p.disk.SetFull(false)
		}
		p.start()
	}
	s.awaitPlanes()
}

func (s *simulation) anyPlane() *plane { return pick(s.rand, s.planes()...) }
func (s *simulation) anyNode() *node   { return pick(s.rand, s.nodes...) }

func (s *simulation) planeHosts() (hosts []string) {
	for _, p := range s.planes() {
		hosts = append(hosts, p.host)
	}
	return hosts
}

func (s *simulation) hosts() []string {
	hosts := s.planeHosts()
	for _, n := range s.nodes {
		hosts = append(hosts, n.host)
	}
	return hosts
}

func (s *simulation) crashDuringStart() {
	p := s.anyPlane()
	p.crash(false)
	p.start()
	s.sleep(upTo(s.rand, pick(s.rand, 20*time.Millisecond, 2*time.Second)))
	p.crash(false)
}

func (s *simulation) stopEverything() {
	for _, p := range s.planes() {
		p.stop()
	}
	for _, n := range s.nodes {
		n.stop()
	}
}

func (s *simulation) powerOffEverything() {
	s.net.block(s.allRoutes()...) // crashes take a moment each, in which the other machines must not react
	for _, p := range s.planes() {
		p.crash(true)
	}
	for _, n := range s.nodes {
		n.powerOff()
	}
	s.admission.stop()
	s.conversion.stop()
}

func (s *simulation) allRoutes() (routes []route) {
	for _, from := range s.hosts() {
		for _, to := range s.hosts() {
			if from != to {
				routes = append(routes, route{from, to})
			}
		}
	}
	return routes
}

func (s *simulation) stopRuntime() {
	n := s.anyNode()
	s.notef("the runtime of %s is down", n.name)
	n.runtime.down.Store(true)
	n.runtime.Restart(false)
}

// partition cuts one machine off from all others, or from one of them.
func (s *simulation) partition() {
	host, others := pick(s.rand, s.hosts()...), s.hosts()
	if s.rand.IntN(3) == 0 {
		others = []string{s.anyPlane().host}
	}
	s.notef("%s is cut off from %v", host, others)
	s.net.separate(host, others...)
}

// partitionOneWay drops all packets to one machine, or all packets from it.
func (s *simulation) partitionOneWay() {
	host, incoming := pick(s.rand, s.hosts()...), s.rand.IntN(2) == 0
	s.notef("%s loses packets (incoming: %t)", host, incoming)
	for _, r := range s.allRoutes() {
		dropped := (incoming && r.to == host) || (!incoming && r.from == host)
		if dropped {
			s.net.block(r)
		}
	}
}

// restartWithFullDisk checks that a control plane starts while a member's disk is full.
func (s *simulation) restartWithFullDisk() {
	full, restarted := s.anyPlane(), s.anyPlane()
	s.notef("the disk of %s is full", full.name)
	full.disk.SetFull(true)
	s.sleep(s.span())
	pick(s.rand, restarted.stop, func() { restarted.crash(false) })()
	restarted.start()
	s.awaitPlanes()
}

// deafBound is how long a node may stay with a member that has lost quorum.
const deafBound = 2 * time.Minute

// isolateMember cuts the member that a node uses off from the other members, while the node still reaches all of them. If
// the node keeps reporting that it is alive, it must also notice a new pod.
func (s *simulation) isolateMember() {
	n, isolated := s.anyNode(), s.anyPlane()
	s.sleep(2 * time.Second) // a node that has just started needs to open its watches
	if i := slices.Index(s.planeHosts(), s.net.peerOf(n.host)); i >= 0 {
		isolated = s.planes()[i]
	}
	s.notef("%s, which %s uses, is cut off from the other members", isolated.name, n.name)
	s.net.separate(isolated.host, s.planeHosts()...)
	s.sleep(5 * time.Second) // for an election
	quorum := s.otherPlane(isolated).cluster().Client()

	ctx, cancel := context.WithTimeout(s.ctx, 5*time.Second)
	defer cancel()
	probe, err := client.For(quorum, kind.Pod).Create(ctx, &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Namespace: appNamespace, GenerateName: "probe-"},
		Spec: corev1.PodSpec{
			NodeName: n.name, AutomountServiceAccountToken: new(false), Tolerations: []corev1.Toleration{{Operator: corev1.TolerationOpExists}},
			Containers: []corev1.Container{{Name: "main", Image: "probe"}},
		},
	})
	if err != nil {
		s.notef("no probe pod: %v", err) // the workload may have blocked it
		return
	}
	created := time.Now()
	s.eventually(n.name+" is not ready and deaf", deafBound, func(ctx context.Context) error {
		if s.pods.hasStarted(probe.UID) {
			s.count(probeHeard, 1)
			return nil
		}
		lease, err := client.For(quorum, kind.Lease).Get(ctx, corev1.NamespaceNodeLease, n.name)
		if time.Since(created) > deafBound/2 && (err != nil || time.Since(lease.Spec.RenewTime.Time) > 40*time.Second) {
			s.notef("%s does not renew its lease", n.name) // the workload may have blocked that
			return nil
		}
		return fmt.Errorf("it renews its lease, but has not started pod %s", probe.Name)
	})
	s.sleep(s.span())
}

func (s *simulation) otherPlane(than *plane) *plane {
	return pick(s.rand, slices.DeleteFunc(slices.Clone(s.planes()), func(p *plane) bool { return p == than })...)
}

// replaceMember adds a member and removes another one, which is either running or gone permanently.
func (s *simulation) replaceMember() {
	old := s.anyPlane()
	if s.replaced == 2 { // nodes need time to learn of new members, so keep one that they were configured with
		old = s.planes()[2]
	}
	s.replaced++
	st, err := s.otherPlane(old).cluster().Store(s.ctx)
	if !s.must("open the store", err) {
		return
	}
	if s.rand.IntN(2) == 0 {
		old.crash(true)
		s.sleep(s.raceOrSpan(instant))
	} else {
		old.running.Load().mayEnd.Store(true)
	}
	added := newMember(s, 3+s.replaced)
	added.joins = true
	s.notef("%s replaces %s", added.name, old.name)
	s.members.Store(new(append(slices.Clone(s.planes()), added)))
	added.start()
	s.eventually(added.name+" becomes a voter", startBound, func(ctx context.Context) error {
		if err := st.AddMember(ctx, added.peer()); err != nil {
			return err
		}
		status, err := st.Status(ctx)
		if err == nil && !slices.ContainsFunc(status.Members, func(m store.MemberStatus) bool { return m.Name == added.name && m.Voter }) {
			err = errors.New("it has no vote")
		}
		return err
	})
	s.eventually(old.name+" is removed", startBound, func(ctx context.Context) error { return st.RemoveMember(ctx, old.name) })
	s.members.Store(new(slices.DeleteFunc(slices.Clone(s.planes()), func(p *plane) bool { return p == old })))
	s.sleep(s.raceOrSpan(5 * time.Second))
	old.stop()
}
