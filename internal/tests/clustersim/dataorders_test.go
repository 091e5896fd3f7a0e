package clustersim_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// The sets of TestDataOrders. The stored one has only replicas, until it is created again as an ordered set.
const (
	orderedName  = "daemon-ordered"
	perAgentName = "daemon-each"
	storedName   = "daemon-stored"

	largestSize = 3
)

var setsWithData = []string{orderedName, perAgentName, storedName}

// harmlessFaults leave every disk in the cluster, so none of them excuses a loss. TestData has the others.
var harmlessFaults = slices.DeleteFunc(slices.Clone(fleetFaults), func(f fleetFault) bool {
	return !slices.Contains([]string{
		"agent cut off", "agent freeze", "lost response", "agent shutdown", "agent crash", "agent restart", "drain",
		"member shutdown", "member crash", "member cut off", "member cut off with an agent", "crash of all members",
	}, f.name)
})

func TestDataOrders(t *testing.T) {
	totals, done := runSeeds(t, cmp.Or(*seeds, testenv.Size[uint64](t, 1, 3)), func(s *simulation) {
		f := newFleet(s)
		f.orders, f.faults, f.lifetime, f.timeout = &orderHistory{sim: s}, harmlessFaults, 0, min(f.timeout, 8*time.Second)
		o := &dataOperator{fleet: f, random: rand.New(rand.NewPCG(s.seed, 2))}
		f.user = o.work
		f.run(o.setUp, f.injectFaults, o.settle, o.createAllAgain, o.settle, o.checkNothingVanished)
	})
	require.Positive(t, totals[dataFound])
	if done >= effectSeeds {
		for _, name := range []string{dataAdopted, emptyByOrder, dataRemoved} {
			require.Positive(t, totals[name], "%d seeds never covered: %s", done, name)
		}
	}
}

// hideStoredData stands in for the release that has accepted the stored set: the API sees no data in its template.
func hideStoredData(u *unit) agent.Needs {
	needs := u.Spec.Needs
	needs.Data.Keep = needs.Data.Keep && u.Name != storedName+"-xxxxx"
	return needs
}

// dataOperator changes, deletes and re-creates sets with data, and tells the history of each order before it gives it.
type dataOperator struct {
	*fleet
	random *rand.Rand
}

func (o *dataOperator) setUp() {
	kubeconfig, err := o.servers[0].running.Load().plane.Kubeconfig(o.ctx)
	o.must("get a kubeconfig", err)
	o.must("write a kubeconfig", kubeconfig.Write(filepath.Join(o.dir, "kubeconfig")))
	for _, name := range setsWithData {
		o.must("create "+name, o.create(o.ctx, o.client(), name, name == orderedName))
	}
	o.settle()
}

func (o *dataOperator) create(ctx context.Context, c client.Client, name string, ordered bool) error {
	set := &unitSet{Spec: agent.SetSpec[unitSpec]{Ordered: ordered, Replicas: new(int32(2)), MinReadySeconds: 1}}
	if name == perAgentName {
		set.Spec = agent.SetSpec[unitSpec]{PerAgent: true, MinReadySeconds: 1}
	}
	policy := agent.Policy{OnLost: pick(o.random, agent.Move, agent.Stay, agent.Exclusive), Restart: agent.Always, GraceSeconds: 2}
	set.Namespace, set.Name = "default", name
	set.Spec.Template.Spec.Needs = agent.Needs{Policy: policy, Data: agent.Data{Keep: true}}
	_, err := client.For(c, unitSets).Create(ctx, set)
	return err
}

func (o *dataOperator) work(ctx context.Context) {
	for ; ctx.Err() == nil; o.pace(ctx, upTo(o.random, 6*time.Second)) {
		if proc := o.servers[o.random.IntN(len(o.servers))].running.Load(); proc != nil {
			one, cancel := context.WithTimeout(ctx, 3*time.Second)
			if o.act(one, proc.plane.Client(), pick(o.random, setsWithData...)) == nil {
				o.count(writeAcknowledged, 1)
			}
			cancel()
		}
	}
}

func (o *dataOperator) act(ctx context.Context, c client.Client, name string) error {
	sets := client.For(c, unitSets)
	set, err := sets.Get(ctx, "default", name)
	if apierrors.IsNotFound(err) {
		return o.create(ctx, c, name, true)
	} else if err != nil {
		return err
	}
	action := pick(o.random, "roll out", "roll out", "scale", "delete a unit of", "decide about", "decide about", "replace")
	o.notef("%s %s", action, name)
	switch set = unitSets.Copy(set); action {
	case "roll out":
		set.Spec.Template.Spec.Version++
	case "scale":
		if !set.Spec.PerAgent {
			set.Spec.Replicas = new(o.random.Int32N(largestSize + 1))
		}
	case "delete a unit of":
		units, err := o.unitsOf(ctx, c, name)
		if len(units) == 0 {
			return err
		}
		return o.deleteUnit(ctx, c, pick(o.random, units...))
	case "decide about":
		return o.decide(ctx, c, set)
	case "replace":
		return errors.Join(sets.Delete(ctx, "default", name, client.IfUID(set.UID)), o.create(ctx, c, name, true))
	}
	_, err = sets.Update(ctx, set)
	return err
}

func (o *dataOperator) unitsOf(ctx context.Context, c client.Client, name string) ([]*unit, error) {
	all, err := listUnits(ctx, c)
	return slices.DeleteFunc(all, func(u *unit) bool { return u.Labels[agent.SetLabel] != name }), err
}

func (o *dataOperator) deleteUnit(ctx context.Context, c client.Client, u *unit) error {
	o.orders.orderDeletion(u)
	return client.For(c, daemons).Delete(ctx, u.Namespace, u.Name, client.IfUID(u.UID))
}

// decide runs one of the commands that a waiting unit of a set names.
func (o *dataOperator) decide(ctx context.Context, c client.Client, set *unitSet) error {
	units, err := o.unitsOf(ctx, c, set.Name)
	at := slices.IndexFunc(units, func(u *unit) bool {
		return setUID(u) == set.UID && u.Status.Data() != nil && u.Status.Data().Reason == agentapi.DataUndecided
	})
	if at < 0 {
		return err
	}
	u, target := units[at], unitSets.Kind().Singular+"/"+set.Name
	verb := pick(o.random, "adopt", "adopt", "give-up")
	if !strings.Contains(u.Status.Data().Unavailable, fmt.Sprintf(`"data %s %s -n default"`, verb, target)) {
		o.failf("%s does not name the command %s: %s", describe(u), verb, u.Status.Data().Unavailable)
	}
	switch {
	case verb == "adopt":
		o.orders.orderAdoption(set)
	case o.random.IntN(2) == 0:
		o.orders.orderEmptyStart(set, placeOf(u))
		target = daemons.Kind().Singular + "/" + u.Name
	default:
		o.orders.orderEmptyStart(set, "")
	}
	args := []string{"data", verb, target, "-n", "default", "--yes", "--kubeconfig", filepath.Join(o.dir, "kubeconfig")}
	_, err = execute(ctx, o.newCommands(), o.net.attach(operatorHost).dial, args...)
	o.notef("data %s %s: %v", verb, target, err)
	return err
}

// settle makes the decisions that the sets wait for, until all are rolled out.
func (o *dataOperator) settle() {
	o.eventually("the sets are rolled out", settleBound, func(ctx context.Context) (err error) {
		o.reviveAgents()
		for _, name := range setsWithData {
			err = errors.Join(err, o.help(ctx, o.client(), name))
		}
		return err
	})
}

func (o *dataOperator) help(ctx context.Context, c client.Client, name string) error {
	set, err := client.For(c, unitSets).Get(ctx, "default", name)
	if apierrors.IsNotFound(err) {
		return errors.Join(err, o.create(ctx, c, name, true))
	} else if err != nil {
		return err
	}
	s, updated := set.Status, meta.FindStatusCondition(set.Status.Conditions, agentapi.Updated)
	switch {
	case s.ObservedGeneration != set.Generation || updated == nil:
		return fmt.Errorf("%s is not observed", name)
	case updated.Reason == agentapi.RolloutComplete && s.AvailableReplicas == s.DesiredReplicas:
		return nil
	case updated.Reason == agentapi.WaitingForData:
		units, _ := o.unitsOf(ctx, c, name) // it is repeated
		for _, u := range units {
			if strings.Contains(updated.Message, " "+u.Name+" ") && s.AvailableReplicas == s.Replicas {
				err = o.deleteUnit(ctx, c, u)
			}
		}
	default:
		err = o.decide(ctx, c, set)
	}
	return errors.Join(err, fmt.Errorf("%s has %s: %s", name, updated.Reason, updated.Message))
}

// createAllAgain leaves the new sets without a decision for a while, in which none of their units may start beside earlier data.
func (o *dataOperator) createAllAgain() {
	for _, name := range setsWithData {
		o.must("delete "+name, client.For(o.client(), unitSets).Delete(o.ctx, "default", name))
		o.must("create "+name, o.create(o.ctx, o.client(), name, true))
	}
	o.sleep(3 * o.timeout)
}

func (o *dataOperator) checkNothingVanished() {
	o.sleep(o.timeout) // for any further removal
	o.orders.checkNothingVanished(o.machines)
}
