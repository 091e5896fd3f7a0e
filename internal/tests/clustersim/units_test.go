package clustersim_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

type (
	workerStatus struct {
		Capacity agent.Resources     `json:"capacity,omitempty"`
		Devices  map[string][]string `json:"devices,omitempty"`
	}
	unitSpec struct {
		Needs   agent.Needs `json:"needs"`
		Seconds int         `json:"seconds,omitempty"` // for which it runs; 0 means until it is stopped
		Fails   bool        `json:"fails,omitempty"`
		Lingers bool        `json:"lingers,omitempty"` // it takes its whole grace period to stop
		Version int         `json:"version,omitempty"`
		Program *program    `json:"program,omitempty"` // in TestService
	}
	worker = kind.Object[struct{}, workerStatus]
	unit   = kind.Object[unitSpec, agent.UnitStatus]
)

var (
	workers   = kind.Must(kind.Define[struct{}, workerStatus]("fleet.example.com/v1", "Worker")).ClusterScoped()
	jobs      = kind.Must(kind.Define[unitSpec, agent.UnitStatus]("fleet.example.com/v1", "Job"))
	daemons   = kind.Must(kind.Define[unitSpec, agent.UnitStatus]("fleet.example.com/v1", "Daemon"))
	unitKinds = []kind.Type[*unit]{jobs, daemons}
)

const (
	limitedNamespace = "limited"
	quotaCPUs        = 3
)

func newUnit(namespace, name string, spec unitSpec) *unit {
	u := &unit{Spec: spec}
	u.Namespace, u.Name = namespace, name
	return u
}

func cpusOf(u *unit) int64 { return u.Spec.Needs.Resources["cpu"] }

func holdsAgent(u *unit) bool { return u.Status.Agent != "" && !u.Status.Ended() }

// kindOf returns a unit's kind, with which its name begins.
func kindOf(u *unit) kind.Type[*unit] {
	if strings.HasPrefix(u.Name, daemons.Kind().Singular) {
		return daemons
	}
	return jobs
}

func describe(u *unit) string {
	s := u.Status
	return fmt.Sprintf("%s (%s on %q, fence %d, start %d, reason %q, revision %s, %d CPUs, policy %v)",
		u.Name, s.Phase, s.Agent, s.Fence, s.Starts, s.Reason, u.ResourceVersion, cpusOf(u), u.Spec.Needs.Policy)
}

func listUnits(ctx context.Context, c client.Client) (all []*unit, err error) {
	for _, k := range unitKinds {
		page, err := client.For(c, k).List(ctx)
		if err != nil {
			return nil, err
		}
		all = append(all, page.Items...)
	}
	return all, nil
}

// runUnit is the application's function.
func (f *fleet) runUnit(ctx context.Context, p *agentProcess, t *agent.Task[*unit]) (err error) {
	r := &unitRun{unit: t.Unit, process: p, ctx: ctx, began: time.Now()}
	if r.foundData, err = leaveData(t.Dir); err != nil && ctx.Err() == nil {
		f.failf("%s cannot use its directory: %v", describe(t.Unit), err)
	}
	f.takeToken(r, t)
	f.checkAfterRestore(r, t.DataDir)
	f.history.begin(r)
	defer func() { f.history.end(r, err) }()
	f.groups.begin(r)
	if t.Unit.Spec.Program != nil {
		return f.service.runProgram(r, t)
	}
	if f.homes != nil {
		return f.homes.run(r, t)
	}
	if f.orders != nil {
		return f.orders.run(r, t)
	}
	if t.Unit.Spec.Needs.Data.Keep {
		defer f.data.use(r, t)()
	}
	if result := p.machine.result.Load(); result != nil {
		f.count(exitedAtOnce, 1)
		return *result
	}
	spec, policy := t.Unit.Spec, t.Unit.Status.Policy
	if spec.Seconds > 0 {
		f.pace(ctx, time.Duration(spec.Seconds)*time.Second)
	}
	if spec.Seconds == 0 || (f.calm.Load() && policy.Restart != "") {
		<-ctx.Done()
	}
	if ctx.Err() != nil && spec.Lingers {
		time.Sleep(policy.GracePeriod())
	}
	if spec.Fails {
		return errors.New("broken")
	}
	return nil
}

// pinUnits gives each agent an Exclusive unit that is slow to stop, so that every fault meets one.
func (f *fleet) pinUnits() {
	for _, name := range agentNames {
		policy := agent.Policy{OnLost: agent.Exclusive, GraceSeconds: 5}
		spec := unitSpec{Lingers: true, Needs: agent.Needs{Agent: name, Policy: policy, Tokens: []string{audience}}}
		_, err := client.For(f.client(), daemons).Create(f.ctx, newUnit("default", "daemon-"+name, spec))
		f.must("create a unit", err)
	}
}

// unitUser creates and changes units at random, through any member.
type unitUser struct {
	fleet   *fleet
	rand    *rand.Rand
	backlog int // the number of units that it keeps from ending
	created int
}

func (f *fleet) changeUnits(ctx context.Context) {
	user := &unitUser{fleet: f, rand: rand.New(rand.NewPCG(f.seed, 2))}
	user.backlog = pick(user.rand, 5, 8, 12)
	for turn := 1; ctx.Err() == nil; turn++ {
		if proc := f.servers[user.rand.IntN(len(f.servers))].running.Load(); proc != nil {
			one, cancel := context.WithTimeout(ctx, time.Second)
			if user.act(one, proc.plane.Client()) == nil {
				f.count(writeAcknowledged, 1)
			}
			if turn%20 == 0 {
				f.notef("rotate the signing key: %v", proc.plane.RotateAccountKey(one, turn/20%3))
			}
			cancel()
		}
		f.pace(ctx, upTo(user.rand, 4*time.Second))
	}
}

func (w *unitUser) act(ctx context.Context, c client.Client) error {
	all, err := listUnits(ctx, c)
	if err != nil {
		return err
	}
	all = slices.DeleteFunc(all, func(u *unit) bool { return u.Status.Ended() || u.Spec.Needs.Agent != "" || inSet(u) })
	for range w.backlog - len(all) {
		err = errors.Join(err, w.create(ctx, c))
	}
	if err != nil || len(all) == 0 {
		return err
	}
	return w.change(ctx, c, pick(w.rand, all...))
}

func (w *unitUser) create(ctx context.Context, c client.Client) error {
	r := w.rand
	spec := unitSpec{Seconds: pick(r, 0, 0, 2, 6, 15), Fails: r.IntN(3) == 0, Lingers: r.IntN(2) == 0}
	spec.Needs = agent.Needs{
		Resources: agent.Resources{"cpu": pick[int64](r, 0, 1, 1, 1, 2, 3)}, Priority: r.Int32N(3), Preempts: r.IntN(3) == 0,
		Policy: agent.Policy{
			OnLost: pick(r, agent.Move, agent.Stay, agent.Exclusive, agent.Exclusive), Restart: pick(r, "", "", agent.OnFailure, agent.Always),
			MaxStarts: pick[int32](r, 0, 0, 0, 1, 3), GraceSeconds: pick[int32](r, 0, 1, 3),
		},
	}
	if w.created%2 == 0 {
		spec.Needs.Tokens = []string{audience}
	}
	if r.IntN(8) == 0 {
		spec.Needs.Gang, spec.Needs.GangSize = fmt.Sprint("gang-", w.created), 2
	}
	namespace := pick(r, "default", "default", "default", limitedNamespace)
	if w.fleet.quotaPreempts() && w.created%3 == 0 { // otherwise too few units compete for the quota
		namespace, spec.Needs.Preempts = limitedNamespace, true
	}
	for range max(1, spec.Needs.GangSize) {
		w.created++
		k := pick(r, unitKinds...)
		if _, err := client.For(c, k).Create(ctx, newUnit(namespace, fmt.Sprint(k.Kind().Singular, "-", w.created), spec)); err != nil {
			return err
		}
	}
	return nil
}

func (w *unitUser) change(ctx context.Context, c client.Client, u *unit) (err error) {
	units := client.For(c, kindOf(u))
	u = kindOf(u).Copy(u)
	action := pick(w.rand, "cancel", "suspend", "edit", "evict", "evict", "delete", "replace")
	if u.Spec.Needs.Suspended && w.rand.IntN(4) > 0 {
		action = "resume"
	}
	w.fleet.notef("%s %s", action, u.Name)
	switch action {
	case "delete":
		return units.Delete(ctx, u.Namespace, u.Name)
	case "replace": // as kubectl replace --force does
		if err = units.Delete(ctx, u.Namespace, u.Name, client.GracePeriod(0)); err == nil {
			_, err = units.Create(ctx, newUnit(u.Namespace, u.Name, u.Spec))
		}
		return err
	case "evict":
		u.Status.Phase = agent.Stopping
		_, err = units.UpdateStatus(ctx, u)
		return err
	case "cancel":
		u.Spec.Needs.Canceled = true
	case "suspend", "resume":
		u.Spec.Needs.Suspended = action == "suspend"
	case "edit":
		u.Spec.Version++
	}
	_, err = units.Update(ctx, u)
	return err
}
