package clustersim_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/labels"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// ownUnits is how many units with data of their own the user keeps.
const ownUnits = 3

func isMember(u *unit) bool { return u.Labels[agent.SetLabel] == databaseName }

func hasOwnData(u *unit) bool { return u.Spec.Needs.Data.Keep && !isMember(u) }

// dataUser changes the database and the units with data at random, and tells the history of each order before it gives it.
type dataUser struct {
	*fleet
	random  *rand.Rand
	created int
}

func (f *fleet) changeData(ctx context.Context) {
	var claimants sync.WaitGroup
	defer claimants.Wait()
	claimants.Go(func() { f.claimUnits(ctx) })
	w := &dataUser{fleet: f, random: rand.New(rand.NewPCG(f.seed, 2))}
	for ; ctx.Err() == nil; f.pace(ctx, upTo(w.random, 6*time.Second)) {
		if proc := f.servers[w.random.IntN(len(f.servers))].running.Load(); proc != nil {
			one, cancel := context.WithTimeout(ctx, time.Second)
			if w.act(one, proc.plane.Client()) == nil {
				f.count(writeAcknowledged, 1)
			}
			cancel()
		}
	}
}

func (w *dataUser) act(ctx context.Context, c client.Client) error {
	all, err := listUnits(ctx, c)
	if err != nil {
		return err
	}
	own := slices.DeleteFunc(slices.Clone(all), func(u *unit) bool { return !hasOwnData(u) })
	for range ownUnits - len(own) {
		err = errors.Join(err, w.create(ctx, c))
	}
	all = slices.DeleteFunc(all, func(u *unit) bool { return !u.Spec.Needs.Data.Keep && u.Spec.Needs.Gang == "" })
	switch n := w.random.IntN(12); {
	case err != nil || len(all) == 0:
		return err
	case n == 0:
		w.notef("roll out the database")
		return rollOutDatabase(ctx, c)
	case n <= 2:
		return w.scale(ctx, c, databaseSize+w.random.Int32N(2))
	case n == 3:
		return w.removeGivenUp(ctx, c)
	}
	return w.change(ctx, c, pick(w.random, all...))
}

func (w *dataUser) create(ctx context.Context, c client.Client) error {
	r := w.random
	spec := unitSpec{Lingers: r.IntN(2) == 0, Needs: agent.Needs{
		Data: agent.Data{Keep: true, GiveUpAfter: pick(r, 0, giveUpAfter)},
		Policy: agent.Policy{
			OnLost: pick(r, agent.Move, agent.Stay, agent.Exclusive), Restart: pick(r, "", agent.Always), GraceSeconds: 2, ReportsReady: true,
		},
	}}
	w.created++
	_, err := client.For(c, jobs).Create(ctx, newUnit("default", fmt.Sprint("job-", w.created), spec))
	return err
}

func (w *dataUser) change(ctx context.Context, c client.Client, u *unit) (err error) {
	actions := []string{"evict"}
	switch {
	case isMember(u):
		actions = append(actions, "evict", "delete", "delete", "replace", "replace", "replace", "give up")
	case u.Spec.Needs.Suspended:
		actions = []string{"resume"}
	case hasOwnData(u):
		actions = append(actions, "evict", "suspend", "edit", "delete", "replace", "give up")
	}
	action, units := pick(w.random, actions...), client.For(c, kindOf(u))
	w.notef("%s %s", action, u.Name)
	u = kindOf(u).Copy(u)
	switch action {
	case "delete":
		return w.deleteUnit(ctx, c, u)
	case "replace": // a member is created again by its set, while its earlier unit is still stopping
		if err = w.deleteUnit(ctx, c, u, client.GracePeriod(0)); err == nil && !isMember(u) {
			_, err = units.Create(ctx, newUnit(u.Namespace, u.Name, u.Spec))
		}
		return err
	case "give up":
		return w.giveUp(ctx, c, u)
	case "evict":
		u.Status.Phase = agent.Stopping
		_, err = units.UpdateStatus(ctx, u)
		return err
	case "suspend", "resume":
		u.Spec.Needs.Suspended = action == "suspend"
	case "edit":
		u.Spec.Version++
	}
	_, err = units.Update(ctx, u)
	return err
}

func (f *fleet) deleteUnit(ctx context.Context, c client.Client, u *unit, opts ...client.Option) error {
	if hasOwnData(u) {
		f.data.orderDeletion(u)
	}
	return client.For(c, kindOf(u)).Delete(ctx, u.Namespace, u.Name, append(opts, client.IfUID(u.UID))...)
}

func (f *fleet) giveUp(ctx context.Context, c client.Client, u *unit) error {
	switch data := u.Status.Data(); {
	case data == nil:
	case data.Created:
		f.notef("give up generation %d of %s", data.Generation, u.Name)
		f.data.orderGivingUp(u)
	case data.Generation == 0 && data.Unavailable != "":
		f.notef("let %s start empty without waiting for reports", u.Name)
		f.data.orderEmptyStart(u)
	}
	return agent.GiveUpData(ctx, c, kindOf(u), u)
}

// removeGivenUp does what the command "data remove" does, for one directory.
func (w *dataUser) removeGivenUp(ctx context.Context, c client.Client) error {
	leases := client.For(c, kind.Lease)
	page, err := leases.List(ctx, client.Labels(labels.Set{agentapi.DataLabel: "true"}.AsSelector()))
	if err != nil {
		return err
	}
	for _, lease := range page.Items {
		record := agentapi.DataRecordOf(lease)
		if len(record.Copies) == 0 || record.Copies[0].Generation > record.GivenUp || record.Copies[0].Remove {
			continue
		}
		oldest := &record.Copies[0]
		w.notef("remove generation %d of %s", oldest.Generation, record.Owner.Name)
		w.data.orderRemoval(agentapi.DataDirectory{Owner: record.Owner, Generation: oldest.Generation}.Name())
		oldest.Remove = true
		_, err = leases.Update(ctx, record.InLease(lease))
		return err
	}
	return nil
}

func rollOutDatabase(ctx context.Context, c client.Client) error {
	_, err := client.For(c, unitSets).Mutate(ctx, "default", databaseName, func(set *unitSet) error {
		set.Spec.Template.Spec.Version++
		return nil
	})
	return err
}

func (f *fleet) scale(ctx context.Context, c client.Client, replicas int32) error {
	f.notef("scale the database to %d", replicas)
	f.data.scaled(int(replicas))
	_, err := client.For(c, unitSets).Mutate(ctx, "default", databaseName, func(set *unitSet) error {
		set.Spec.Replicas = &replicas
		return nil
	})
	return err
}

// claimUnits sends two claims at once, each through every member, and then releases all claimed units.
func (f *fleet) claimUnits(ctx context.Context) {
	r := rand.New(rand.NewPCG(f.seed, 3))
	for round := 0; ctx.Err() == nil; round++ {
		one, cancel := context.WithTimeout(ctx, 4*time.Second)
		var claims sync.WaitGroup
		for i := range f.servers {
			if proc := f.servers[i].running.Load(); proc != nil {
				claims.Go(func() { f.claim(one, proc.plane.Client(), fmt.Sprint(round, "-a")) })
				claims.Go(func() { f.claim(one, proc.plane.Client(), fmt.Sprint(round, "-b")) })
			}
		}
		claims.Wait()
		cancel()
		if proc := f.servers[r.IntN(len(f.servers))].running.Load(); proc != nil {
			releaseUnits(ctx, proc.plane.Client())
		}
		f.pace(ctx, upTo(r, 40*time.Second))
	}
}

func (f *fleet) claim(ctx context.Context, c client.Client, id string) {
	request := agent.ClaimRequest{Namespace: "default", Set: warmPoolName, ID: id, Wait: 3 * time.Second}
	u, err := agent.Claim(ctx, c, agent.Units[*unit]{Kind: daemons, Sets: unitSets.Kind()}, request, func(u *unit) {
		u.Labels[claimantLabel] = id
	})
	if err == nil {
		f.groups.claimed(u, id)
	}
}

// releaseUnits releases the claimed units, and leaves any that it cannot delete to the next call.
func releaseUnits(ctx context.Context, c client.Client) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	all, _ := listUnits(ctx, c)
	for _, u := range all {
		if u.Labels[claimantLabel] != "" {
			_ = client.For(c, daemons).Delete(ctx, u.Namespace, u.Name)
		}
	}
}
