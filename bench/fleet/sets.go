package main

import (
	"context"
	"fmt"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

const changeInterval = time.Second / 50

// setBench is a small fleet of real agents that runs sets.
type setBench struct {
	*fleet
	admin  client.Client
	joined int
}

// measureSets gives each comparison a control plane of its own, and takes both of its sides there.
func measureSets(ctx context.Context, p *plan, t *table) error {
	for _, compare := range []func(*setBench, context.Context) error{(*setBench).compareAgents, (*setBench).compareUnits} {
		f := &fleet{meter: meter{plan: p, size: max(1, p.sets/20), table: t}}
		err := f.run(ctx, func(ctx context.Context) error {
			admin, err := connect(f.credentials.Admin)
			if err != nil {
				return err
			}
			defer admin.Close()
			b := &setBench{fleet: f, admin: admin}
			for i := range f.size {
				if err := b.joinOne(ctx, i); err != nil {
					return err
				}
			}
			return compare(b, ctx)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (b *setBench) compareAgents(ctx context.Context) error {
	for _, n := range []int{0, b.sets} {
		if err := b.createSets(ctx, "small", n, 2); err != nil {
			return err
		}
		relabel := func(ctx context.Context, i int) error {
			patch := fmt.Appendf(nil, `{"metadata":{"labels":{"rack":"%d-%d"}}}`, n, i)
			_, err := client.For(b.admin, machines).Patch(ctx, "", machineName(i%b.size), types.MergePatchType, patch)
			return err
		}
		if err := b.paced(ctx, fmt.Sprintf("a join beside %d sets", n), b.size, b.joinOne); err != nil {
			return err
		}
		if err := b.paced(ctx, fmt.Sprintf("a label change beside %d sets", n), b.sets/2, relabel); err != nil {
			return err
		}
	}
	return nil
}

func (b *setBench) compareUnits(ctx context.Context) error {
	sizes := []int{b.sets / 5, b.sets * 2}
	for _, size := range sizes {
		if err := b.createSets(ctx, fmt.Sprint("of-", size), 1, size); err != nil {
			return err
		}
	}
	for _, size := range sizes {
		for _, change := range []string{"busy", "canceled", "deleted"} {
			if err := b.changeUnits(ctx, size, change); err != nil {
				return err
			}
		}
	}
	return nil
}

// changeUnits deletes units of a set, or sets a flag in their spec.
func (b *setBench) changeUnits(ctx context.Context, size int, change string) error {
	units := client.For(b.admin, jobs)
	page, err := units.List(ctx, client.Labels(labels.SelectorFromSet(labels.Set{agent.SetLabel: fmt.Sprintf("of-%d-0", size)})))
	if err != nil {
		return err
	}
	n := min(b.sets/5, len(page.Items))
	err = b.paced(ctx, fmt.Sprintf("a %s unit in a set of %d", change, size), n, func(ctx context.Context, i int) (err error) {
		if j := page.Items[i]; change == "deleted" {
			err = units.Delete(ctx, j.Namespace, j.Name)
		} else {
			_, err = units.Patch(ctx, j.Namespace, j.Name, types.MergePatchType, fmt.Appendf(nil, `{"spec":{%q:true}}`, change))
		}
		return client.IgnoreNotFound(err)
	})
	if err != nil {
		return err
	}
	return b.awaitSets(ctx)
}

func (b *setBench) joinOne(ctx context.Context, _ int) error {
	if _, err := call[none](ctx, b.generators[b.joined%len(b.generators)], "Join", b.joined); err != nil {
		return err
	}
	b.joined++
	return b.await(ctx, b.joined, changeInterval, b.readyBeyond(ctx, 0))
}

func (b *setBench) createSets(ctx context.Context, prefix string, n, replicas int) error {
	for i := range n {
		s := jobSets.New()
		s.Namespace, s.Name = metav1.NamespaceDefault, fmt.Sprintf("%s-%d", prefix, i)
		s.Spec.Replicas, s.Spec.Template.Spec = new(int32(replicas)), jobSpec{Resident: true, Replica: true}
		if _, err := client.For(b.admin, jobSets).Create(ctx, s); err != nil {
			return err
		}
	}
	return b.awaitSets(ctx)
}

func (b *setBench) awaitSets(ctx context.Context) error {
	return b.await(ctx, 1, pollInterval*5, func() (int, error) {
		page, err := client.For(b.admin, jobSets).List(ctx)
		for _, s := range page.Items {
			if !meta.IsStatusConditionTrue(s.Status.Conditions, "Updated") || s.Status.AvailableReplicas < *s.Spec.Replicas {
				return 0, nil
			}
		}
		return 1, err
	})
}

// paced reports the cost of a change at up to 50 a second, including the work that the control plane has postponed.
func (b *setBench) paced(ctx context.Context, what string, n int, change func(context.Context, int) error) error {
	if _, err := b.footprint(ctx); err != nil { // collects the garbage of earlier steps
		return err
	}
	c, err := b.step(ctx, what, func() error {
		start := time.Now()
		for i := range n {
			rungroup.Sleep(ctx, time.Until(start.Add(time.Duration(i)*changeInterval)))
			if err := change(ctx, i); err != nil {
				return err
			}
		}
		return b.idle(ctx, min(b.hold, 2*time.Second))
	})
	if err == nil {
		b.reportCost(what, c, n)
	}
	return err
}
