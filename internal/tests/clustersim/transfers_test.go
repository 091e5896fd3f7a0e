package clustersim_test

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/store"
)

const (
	waitsSilently = "a unit waits and does not say why"

	saidWhy        = "unit waited and said why"
	adviceFollowed = "data adopted as a waiting unit advised"

	transferRounds = 3
)

func TestTransfers(t *testing.T) {
	totals, done := runSeeds(t, cmp.Or(*seeds, testenv.Size[uint64](t, 1, 3)), func(s *simulation) {
		x := newTransfers(s)
		x.run(x.setUp, x.playRounds, x.history.checkBindings)
	})
	if int(done) < len(transferFaults)*len(moveSteps) {
		return
	}
	want := []string{homeMoved, saidWhy, adviceFollowed, faultWhileStaged, faultWhileSurrendered, badArchiveRejected, importAdopted}
	for _, f := range transferFaults {
		for _, step := range moveSteps {
			want = append(want, f.name+" at "+step)
		}
	}
	for _, name := range want {
		require.Positive(t, totals[name], "%d seeds never covered: %s", done, name)
	}
}

// transfers is the scenario in which an operator moves, exports and imports lasting data. Only the main goroutine uses its fields.
type transfers struct {
	*fleet
	manifests    []*manifest
	kubeconfig   https.Kubeconfig
	backupLength int // of manifests, at the latest backup
	restores     int

	// An agent notices late that its member has lost power, and can count as lost until agentsBackAt. A restored control plane rejects
	// moves until settledAt. The next operation begins after both.
	agentsBackAt, settledAt time.Time

	// What has happened since checkClean.
	hasRestored bool
	hasImported bool
	needsAdvice bool // a restore has lost an owner, or has not waited for a machine
}

func newTransfers(s *simulation) *transfers {
	f := newFleet(s)
	f.homes, f.lifetime, f.timeout = &homes{sim: s, byName: map[string]*home{}}, 0, min(f.timeout, 8*time.Second)
	f.servers = f.servers[:pick(f.rand, 1, 3, 3)]
	x := &transfers{fleet: f}
	if first, _ := x.firstTransferFault(); first.name == leaderDiskFull || f.rand.IntN(3) == 0 {
		for range f.servers {
			f.disks = append(f.disks, &store.MemoryDisk{})
		}
	}
	return x
}

func (x *transfers) setUp() {
	var err error
	x.kubeconfig, err = x.servers[0].running.Load().plane.Kubeconfig(x.ctx)
	x.must("get a kubeconfig", err)
	x.must("write a kubeconfig", x.kubeconfig.Write(filepath.Join(x.dir, "kubeconfig")))
	x.declare("daemon-home", nil)
	x.declare("daemon-shop", &agent.SetSpec[unitSpec]{Ordered: true, Replicas: new(int32(2))})
	x.awaitManifests()
}

func (x *transfers) declare(name string, set *agent.SetSpec[unitSpec]) {
	policy := agent.Policy{
		OnLost: pick(x.rand, agent.Move, agent.Stay, agent.Exclusive), Restart: pick(x.rand, "", agent.Always), GraceSeconds: 2,
		ReportsReady: true,
	}
	x.notef("%s has the policy %v", name, policy)
	needs := agent.Needs{Policy: policy, Data: agent.Data{Keep: true}, Ports: []agent.Port{{Name: "http"}}}
	if set == nil {
		needs.Resources = agent.Resources{"cpu": 1}
	}
	spec := unitSpec{Needs: needs, Lingers: x.rand.IntN(2) == 0}
	x.manifests = append(x.manifests, &manifest{name: name, set: set, mode: running, spec: spec})
}

// playRounds plays one or two operations in each round, so that the second can meet what the first has left while a unit did not run.
func (x *transfers) playRounds() {
	for round := 0; round < transferRounds && x.ctx.Err() == nil; round++ {
		if x.backup == nil || x.rand.IntN(2) == 0 {
			x.backUp()
		}
		if round == 1 { // the backup lacks it
			ordered := &agent.SetSpec[unitSpec]{Ordered: true, Replicas: new(int32(1))}
			x.declare("daemon-late", pick(x.rand, nil, nil, ordered, &agent.SetSpec[unitSpec]{PerAgent: true}))
			x.awaitManifests()
		}
		m := pick(x.rand, x.manifests...)
		if m.set == nil {
			m.mode = pick(x.rand, running, running, suspended, asleep)
		} else if m.set.PerAgent { // its data does not move
			m = x.manifests[0]
		}
		name := pick(x.rand, m.homeNames()...)
		x.awaitManifests()
		for i := range pick(x.rand, 1, 1, 2) {
			if x.ctx.Err() == nil {
				x.sleep(max(0, time.Until(x.agentsBackAt), time.Until(x.settledAt)))
				x.play(x.drawOperation(m, name, round == 0 && i == 0))
				x.awaitManifests()
			}
		}
		m.mode = running
		x.awaitManifests()
		x.checkClean()
	}
}

func (x *transfers) backUp() {
	x.takeBackup()
	x.backupLength = len(x.manifests)
}

func (x *transfers) applyManifests(ctx context.Context) (err error) {
	for _, m := range x.manifests {
		err = errors.Join(err, m.apply(ctx, x.client()))
	}
	return err
}

// awaitManifests checks that every move ends, and that every unit gets into its mode.
func (x *transfers) awaitManifests() {
	x.eventually("every unit is as its manifest says", settleBound, func(ctx context.Context) error {
		x.reviveAgents()
		if err := cmp.Or(x.agentsReady(ctx), x.applyManifests(ctx), x.noMoveIsUnderWay(ctx)); err != nil {
			return err
		}
		all, err := listUnits(ctx, x.client())
		for _, m := range x.manifests {
			for _, name := range m.homeNames() {
				at := slices.IndexFunc(all, func(u *unit) bool { return homeName(u) == name })
				if at < 0 {
					return errors.Join(err, fmt.Errorf("%s has no unit", name))
				}
				err = errors.Join(err, x.followAdvice(ctx, all[at]), x.isInMode(all[at], m.mode))
			}
		}
		return err
	})
}

func (x *transfers) isInMode(u *unit, mode string) error {
	s, h := u.Status, x.homes.get(homeName(u))
	isRunning := s.Available() && h.runs() && h.writes > 0 && h.run.unit.UID == u.UID && h.run.unit.Status.Fence == s.Fence
	isResting := s.Agent == "" && !h.runs() && s.Data() != nil && s.Data().Created && s.Data().Unavailable == ""
	inMode := (mode == running && isRunning) || (mode != running && isResting && s.Asleep() == (mode == asleep))
	if inMode {
		return nil
	}
	return fmt.Errorf("%s is not %s: %s; its data is %+v", describe(u), mode, s.Message, s.Data())
}

func (x *transfers) noMoveIsUnderWay(ctx context.Context) error {
	page, err := client.For(x.client(), kind.Lease).List(ctx, client.InNamespace(agentapi.LeaseNamespace))
	for _, lease := range page.Items {
		if r := agentapi.DataRecordOf(lease); r != nil && r.Moving() != nil {
			return fmt.Errorf("%s is being moved: %+v", r.Owner.Name, r.Move)
		}
	}
	return err
}

var adoptionAdvice = regexp.MustCompile(`"data adopt (\S+)"`)

// followAdvice runs the command that a waiting unit names.
func (x *transfers) followAdvice(ctx context.Context, u *unit) error {
	if u.Status.Data() == nil {
		return nil
	}
	advice := adoptionAdvice.FindStringSubmatch(u.Status.Data().Unavailable)
	if advice == nil {
		return nil
	}
	if u.Status.Data().Reason == agentapi.MachineLost && time.Now().Before(x.agentsBackAt) {
		return fmt.Errorf("the agent of %s may only be late", u.Name)
	}
	if !x.needsAdvice {
		x.failf("%s asks for a decision without a reason: %s", describe(u), u.Status.Data().Unavailable)
	}
	_, err := x.command(ctx, "data", "adopt", advice[1], "--yes")
	if x.notef("adopt %s for %s: %v", advice[1], u.Name, err); err == nil {
		x.count(adviceFollowed, 1)
	}
	return err
}

func (x *transfers) command(ctx context.Context, args ...string) ([]byte, error) {
	args = append(args, "--kubeconfig", filepath.Join(x.dir, "kubeconfig"))
	return execute(ctx, x.newCommands(), x.net.attach(operatorHost).dial, args...)
}

// checkWaitsAreExplained looks at the units during a fault, through each member that has a quorum.
func (x *transfers) checkWaitsAreExplained() {
	before := x.unexplainedWaits()
	if len(before) == 0 {
		return
	}
	x.sleep(2 * x.timeout)
	for version, u := range x.unexplainedWaits() {
		if before[version] != nil {
			x.failf("%s: %s; its data is %+v", waitsSilently, describe(u), u.Status.Data())
		}
	}
}

// unexplainedWaits returns units by their resource versions.
func (x *transfers) unexplainedWaits() map[string]*unit {
	waits := map[string]*unit{}
	for i := range x.servers {
		proc := x.servers[i].running.Load()
		if proc == nil || x.fullMember { // nothing can be written then
			continue
		}
		ctx, cancel := context.WithTimeout(x.ctx, time.Second)
		all, _ := listUnits(ctx, proc.plane.Client()) // another member may have a quorum
		cancel()
		for _, u := range all {
			switch s := u.Status; {
			case s.Phase == agent.Running || s.Asleep() || u.Spec.Needs.Suspended:
			case s.Message != "" || (s.Data() != nil && s.Data().Unavailable != ""):
				x.count(saidWhy, 1)
			default:
				waits[u.ResourceVersion] = u
			}
		}
	}
	return waits
}

// checkClean checks that the machines keep only what the units use. After a restore or an import, the operator removes what is listed.
func (x *transfers) checkClean() {
	x.eventually("nothing is left behind", settleBound, func(ctx context.Context) error {
		return errors.Join(x.removeUnused(ctx), x.disksAreClean())
	})
	x.hasRestored, x.hasImported, x.needsAdvice = false, false, false
	x.must("look for files outside of the directories", filepath.WalkDir(x.dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.Name() == escapedFile {
			return fmt.Errorf("an archive has written %s", path)
		}
		return nil // the members remove files meanwhile
	}))
}

// removeUnused fails if the list of data has anything that no unit uses.
func (x *transfers) removeUnused(ctx context.Context) error {
	out, err := x.command(ctx, "data", "list", "--output", "json")
	var list struct {
		Items []struct{ ID, Agent, State string }
	}
	if err := cmp.Or(err, json.Unmarshal(out, &list)); err != nil {
		return err
	}
	for _, d := range list.Items {
		if d.State == agentapi.DataOwned {
			continue
		}
		err = errors.Join(err, fmt.Errorf("%s is listed on %s as %s", d.ID, d.Agent, d.State))
		if d.State != agentapi.DataRemoving && (x.hasRestored || x.hasImported) {
			_, removal := x.command(ctx, "data", "remove", d.ID, "--yes")
			x.notef("remove %s, which is %s on %s: %v", d.ID, d.State, d.Agent, removal)
		}
	}
	return err
}

func (x *transfers) disksAreClean() (err error) {
	all := x.homes.all()
	for _, m := range x.machines {
		entries, _ := os.ReadDir(filepath.Join(m.dir, "data")) // it need not exist
		for _, e := range entries {
			if !slices.ContainsFunc(all, func(h home) bool { return h.id == e.Name() && h.run.process.machine == m }) {
				inside, _ := fs.Glob(os.DirFS(filepath.Join(m.dir, "data", e.Name())), "*") // it may be gone by now
				err = errors.Join(err, fmt.Errorf("%s has %s, with %s", m.name, e.Name(), strings.Join(inside, ", ")))
			}
		}
	}
	return err
}
