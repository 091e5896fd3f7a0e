package clustersim_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"testing/synctest"
	"time"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/store"
)

// takeBackup returns a function that replaces the cluster with a single control plane that is restored from the backup.
func (o *site) takeBackup() (restore func()) {
	var file bytes.Buffer
	rollBack := o.writer.checkpoint(func() {
		o.eventually("a backup is taken", startBound, func(ctx context.Context) error {
			file.Reset()
			return o.anyPlane().cluster().Backup(ctx, &file, keelson.BackupOptions{})
		})
	})
	return func() {
		o.replaceCluster(rollBack, func(p *plane) {
			_, err := keelson.Restore(o.ctx, bytes.NewReader(file.Bytes()), p.dir, nil, keelson.BackupOptions{})
			o.must("restore", err)
		})
	}
}

// replaceCluster stops all members, and starts one control plane, at a new or an old address, on a directory that fill has filled.
func (o *site) replaceCluster(rollBack func(), fill func(*plane)) {
	for _, p := range o.planes() {
		o.halt(p)
	}
	o.sleep(o.raceOrSpan(instant))
	rollBack()
	p := o.newPlane()
	p.name, p.host = store.FirstMember, pick(o.rand, p.host, o.anyPlane().host)
	fill(p)
	o.notef("the cluster is replaced by %s at %s", p.name, p.host)
	o.setMembers(p)
	p.start()
	o.awaitPlanes()
}

func (o *site) restoreOnce() {
	restore := o.takeBackup()
	o.writer.burst(1 + o.rand.IntN(10))
	o.sleep(o.raceOrSpan(instant)) // the backup ages
	restore()
}

func (o *site) restoreTwice() { o.goBackTwice(o.takeBackup()) }

// recoverCopyTwice uses a copy of a running member's directory as its backup.
func (o *site) recoverCopyTwice() {
	source := o.anyPlane()
	var saved string
	rollBack := o.writer.checkpoint(func() {
		o.checkMembers() // it has every acknowledged write
		saved = o.copyOf(source.dir)
	})
	o.goBackTwice(func() {
		o.replaceCluster(rollBack, func(p *plane) {
			p.name, p.dir = source.name, o.copyOf(saved)
			o.recoverFrom(p)
		})
	})
}

// goBackTwice goes back to one state twice. The clients follow the first new history, and return when the second has more writes.
func (o *site) goBackTwice(goBack func()) {
	o.writer.burst(3)
	goBack()
	o.writer.burst(5)
	o.checkClients()
	o.writer.start()
	status, err := storeStatus(o.ctx, o.planes()[0])
	o.must("read the revision", err)
	before := int(status.Revision - status.CompactRevision) // a restore compacts everything
	for _, host := range []string{watcherHost, o.nodes[0].host} {
		o.net.separate(host, anyHost)
	}
	goBack()
	o.writer.burst(pick(o.rand, 1, before, before))
	o.net.heal()
	o.checkClients()
	o.writer.start()
}

// loseQuorum loses two members permanently, and recovers from the third. The lost ones may come back, and must not disturb it.
func (o *site) loseQuorum() {
	members := o.shuffled()
	survivor, lost := members[0], members[1:]
	o.writer.paused(func() {
		o.checkMembers() // the survivor has every acknowledged write
		for _, p := range lost {
			p.crash(true)
		}
	})
	if o.rand.IntN(2) == 0 {
		o.halt(survivor)
		survivor.start()
	}
	o.sleep(4*time.Second + o.span()) // long enough for it to miss the quorum
	o.eventually("a member without quorum lists the members", startBound, func(ctx context.Context) error {
		listed, err := survivor.cluster().Members(ctx)
		if err == nil && len(listed) != len(members) {
			err = fmt.Errorf("it lists %+v", listed)
		}
		return err
	})
	o.halt(survivor)
	o.restartAlone(survivor)
	if o.rand.IntN(2) == 0 {
		lost[0].mayEnd = true
		lost[0].start()
		o.writer.burst(3)
		o.sleep(o.span())
		o.resize(3)
		lost[0].stop()
	}
}

// restartAlone makes a stopped member the only one.
func (o *site) restartAlone(survivor *plane) {
	o.recoverFrom(survivor)
	o.setMembers(survivor)
	survivor.mayEnd = false
	survivor.start()
	o.awaitPlanes()
}

func (o *site) recoverFrom(p *plane) {
	o.notef("recover from the directory of %s", p.name)
	_, err := keelson.Recover(o.ctx, p.dir, nil)
	o.must("recover", err)
}

// copyOf copies a directory at one instant, as a snapshot of a virtual machine does.
func (o *site) copyOf(dir string) string {
	synctest.Wait()
	copied := o.newDir()
	o.must("copy "+dir, copyTree(copied, dir))
	return copied
}

// revertDirectory restarts one member of a healthy cluster from an earlier copy of its directory. It has to rejoin.
func (o *site) revertDirectory() {
	p := o.anyPlane()
	earlier := o.copyOf(p.dir)
	o.writer.burst(1 + o.rand.IntN(10))
	o.checkMembers() // both of the others have every acknowledged write
	o.writer.paused(func() { o.halt(p) })
	o.notef("%s is reverted", p.name)
	p.dir = earlier
	o.sleep(o.raceOrSpan(instant))
	p.start()
	o.checkMembers()
	o.count(revertedRejoins, 1)
}

// revertWithStaleQuorum lets two members that lack acknowledged writes elect a leader: one was off, and one is reverted. The third has the
// only copy of those writes. It must keep them, so that the cluster can be recovered from it.
func (o *site) revertWithStaleQuorum() {
	members := o.shuffled()
	reverted, keeper, stale := members[0], members[1], members[2]
	earlier := o.copyOf(reverted.dir)
	o.halt(stale)
	o.writer.burst(3 + o.rand.IntN(10))
	o.writer.stop() // what the stale quorum acknowledges is lost in the recovery
	o.sleep(2*time.Second + o.span())
	o.halt(keeper)
	o.halt(reverted)
	o.notef("%s is reverted", reverted.name)
	reverted.dir = earlier
	reverted.start()
	stale.start()
	o.awaitPlanes()
	o.sleep(o.outage())
	keeper.mayEnd = true
	for range 1 + o.rand.IntN(2) { // a restart does not change the decision
		keeper.start()
		if err := o.awaitExit(keeper).running.Load().err; !errors.Is(err, store.ErrDiverged) {
			o.failf("%s exited with %v, want ErrDiverged", keeper.name, err)
		}
		keeper.stop()
	}
	o.count(keptCommitted, 1)
	reverted.stop()
	stale.stop()
	o.restartAlone(keeper)
	o.writer.start()
}

// awaitExit returns the first of some members that exits with an error.
func (o *site) awaitExit(members ...*plane) (exited *plane) {
	o.eventually(members[0].name+" stops with the cause", startBound, func(context.Context) error {
		i := slices.IndexFunc(members, func(p *plane) bool { return p.running.Load().exited() && p.running.Load().err != nil })
		if i < 0 {
			return errors.New("it has not")
		}
		exited = members[i]
		o.notef("%s at %s exited: %v", exited.name, exited.host, exited.running.Load().err)
		return nil
	})
	return exited
}

// copyDirectory starts a copy of a member on another machine, while the original runs or before it restarts. One of the two has to stop.
func (o *site) copyDirectory() {
	original, twin := o.anyPlane(), o.newPlane()
	twin.name, twin.dir, twin.mayEnd = original.name, o.copyOf(original.dir), true
	o.retired = append(o.retired, twin)
	o.sleep(o.raceOrSpan(instant))
	original.running.Load().mayEnd.Store(true)
	original.mayEnd = true
	if o.rand.IntN(2) == 0 {
		o.checkMembers() // the copy lacks writes, which both of the others have
		o.halt(original)
	}
	twin.start()
	o.sleep(o.raceOrSpan(instant))
	original.start()
	exited := o.awaitExit(twin, original)
	exited.stop()
	if exited == original {
		o.setMembers(append(o.except(original), twin)...)
	}
	original.mayEnd, twin.mayEnd = false, false
	o.count(twinStopped, 1)
}
