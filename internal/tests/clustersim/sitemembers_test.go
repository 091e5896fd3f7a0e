package clustersim_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/store"
)

// handoverBound is how long a member may keep leading while its port is closed or its disk is slow.
const handoverBound = 10 * time.Second

const (
	noHandover = "keeps leading"
	noQuorum   = "the remaining members accept writes"
)

func (o *site) closePort() {
	victim := pick(o.rand, o.leader(), o.leader(), o.anyPlane())
	from := []string{anyHost}
	if o.rand.IntN(2) == 0 {
		from = o.planeHosts()
	}
	o.notef("the port of %s is closed to %v", victim.name, from)
	o.net.closePort(victim.host, from...)
	o.checkHandover(victim)
}

// slowDownDisk makes each write take at least two seconds. Beyond the store's DiskTimeout, the member has to exit with that cause.
func (o *site) slowDownDisk() {
	victim, delay := pick(o.rand, o.leader(), o.leader(), o.anyPlane()), time.Second+o.span()
	o.notef("each write to the disk of %s takes %v", victim.name, delay)
	hangs := delay > store.DefaultDiskTimeout
	victim.running.Load().mayEnd.Store(hangs)
	victim.diskDelay.Store(int64(delay))
	defer victim.diskDelay.Store(0)
	o.checkHandover(victim)
	if !hangs {
		return
	}
	if err := o.awaitExit(victim).running.Load().err; !errors.Is(err, store.ErrDiskTimeout) {
		o.failf("%s exited with %v, want ErrDiskTimeout", victim.name, err)
	}
	o.count(diskTimedOut, 1)
	victim.diskDelay.Store(0)
	o.sleep(2 * time.Second) // its files stay open until the write ends
	victim.stop()
	victim.start()
}

// checkHandover checks that the other members soon have a leader other than the impaired one, and then serve without delay.
func (o *site) checkHandover(impaired *plane) {
	if status, err := storeStatus(o.ctx, impaired); err == nil && status.Leader {
		defer o.count(handedOver, 1)
	}
	o.sleep(handoverBound)
	o.checkOthersServe(impaired)
	o.sleep(o.span())
	o.checkOthersServe(impaired)
}

func (o *site) checkOthersServe(impaired *plane) {
	for range 1 + o.rand.IntN(8) {
		for _, p := range o.except(impaired) {
			if status, err := storeStatus(o.ctx, p); err != nil || status.LeaderName == impaired.name {
				o.failf("%s %s, according to %s (error: %v)", impaired.name, noHandover, p.name, err)
			}
			ctx, cancel := context.WithTimeout(o.ctx, time.Second)
			o.must("a prompt write at "+p.name, probeWrite(ctx, p))
			cancel()
		}
		o.sleep(time.Second)
	}
}

func probeWrite(ctx context.Context, p *plane) error {
	meta := metav1.ObjectMeta{Namespace: metav1.NamespaceDefault, GenerateName: "probe-"}
	_, err := client.For(p.cluster().Client(), kind.ConfigMap).Create(ctx, &corev1.ConfigMap{ObjectMeta: meta})
	return err
}

// changeAddresses gives some or all members new addresses, or each other's. If all move, each learns where one other member is.
func (o *site) changeAddresses() {
	if o.rand.IntN(6) == 0 {
		o.resize(5)
	}
	moving := o.shuffled()[:pick(o.rand, 1, 2, 2, len(o.planes()), len(o.planes()))]
	var hosts []string
	for _, p := range moving {
		o.halt(p)
		hosts = append(hosts, p.host)
	}
	swap := len(moving) > 1 && o.rand.IntN(3) == 0
	for i, p := range moving {
		if p.host = o.newHost(); swap {
			p.host = hosts[(i+1)%len(hosts)]
		}
		o.notef("%s moves from %s to %s", p.name, hosts[i], p.host)
	}
	all := len(moving) == len(o.planes())
	for _, p := range moving {
		if all {
			p.join.Servers = []string{apiURL(moving[0].host)}
		}
		p.start()
		p.join = controlplane.JoinConfig{}
		o.sleep(o.raceOrSpan(instant))
	}
	o.checkMembers()
	if all {
		o.count(allMoved, 1)
	}
	if swap {
		o.count(addressesSwap, 1)
	}
}

// removeConcurrently asks at once for removals that are each safe, but not together, because one member is off.
func (o *site) removeConcurrently() {
	o.resize(4 + o.rand.IntN(2))
	members := o.shuffled()
	off, healthy := members[0], members[1:]
	o.halt(off)
	o.sleep(o.raceOrSpan(3 * time.Second))
	targets, callers := healthy[1:], o.rand.Perm(len(healthy))
	if o.rand.IntN(4) == 0 { // repeated calls, too
		targets = []*plane{o.anyPlane(), o.anyPlane(), o.anyPlane()}
	}
	spread := pick(o.rand, time.Nanosecond, 10*time.Millisecond, time.Second)
	var calls sync.WaitGroup
	results := make([]error, len(targets))
	for i, target := range targets {
		if target != off {
			target.running.Load().mayEnd.Store(true)
		}
		cluster, delay := healthy[callers[i]].cluster(), upTo(o.rand, spread)
		calls.Go(func() {
			ctx, cancel := context.WithTimeout(o.ctx, 30*time.Second)
			defer cancel()
			sleep(ctx, delay)
			results[i] = cluster.RemoveMember(ctx, target.name)
			o.notef("remove %s: %v", target.name, results[i])
		})
	}
	calls.Wait()
	var removed []*plane
	for i, err := range results {
		if err == nil {
			removed = append(removed, targets[i])
		} else {
			o.count(removalRejected, 1)
		}
	}
	o.adoptMemberList(removed...)
	if slices.Contains(o.planes(), off) {
		off.start()
	}
}

// removeDuringJoins removes a member, which may be one of two that are joining.
func (o *site) removeDuringJoins() {
	old := o.shuffled()
	joining := []*plane{o.beginJoin(old[0]), o.beginJoin(old[1])}
	target := pick(o.rand, joining[0], joining[0], old[2])
	target.running.Load().mayEnd.Store(true)
	o.sleep(upTo(o.rand, pick(o.rand, 100*time.Millisecond, 500*time.Millisecond, 2*time.Second)))
	ctx, cancel := context.WithTimeout(o.ctx, 30*time.Second)
	defer cancel()
	err := old[0].cluster().RemoveMember(ctx, target.name)
	o.notef("remove %s: %v", target.name, err)
	if err != nil { // it may not have been added yet
		o.awaitPlanes()
		o.remove(target)
		return
	}
	target.crash(true)
	o.setMembers(o.except(target)...)
	o.checkMembers()
}

// adoptMemberList checks that the cluster has kept its quorum and lost the members whose removal succeeded. It stops all removed members.
func (o *site) adoptMemberList(removed ...*plane) {
	for _, p := range removed {
		p.stop()
	}
	o.sleep(5 * time.Second) // the leader may still carry out a request of a caller that was removed meanwhile
	var listed []controlplane.Member
	o.eventually(noQuorum, startBound, func(ctx context.Context) error {
		errs := []error{errors.New("no member does")}
		for _, p := range o.livePlanes() {
			ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
			err := probeWrite(ctx, p)
			if err == nil {
				listed, err = p.cluster().Members(ctx)
			}
			if cancel(); err == nil {
				return nil
			}
			errs = append(errs, fmt.Errorf("%s: %w", p.name, err))
		}
		return errors.Join(errs...)
	})
	var members []*plane
	for _, p := range o.planes() {
		switch {
		case !slices.ContainsFunc(listed, func(m controlplane.Member) bool { return m.Name == p.name }):
			p.stop()
		case slices.Contains(removed, p):
			o.must(p.name, errors.New("it is a member after its removal succeeded"))
		default:
			members = append(members, p)
		}
	}
	o.setMembers(members...)
}
