package main

import (
	"context"
	"fmt"
	"time"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/app"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/logging"
)

type ConnectorSpec struct {
	Partitions int `json:"partitions" minimum:"1" maximum:"1000"`
}

type ConnectorStatus struct {
	Running int   `json:"running"`
	Records int64 `json:"records"`
}

type PartitionStatus struct {
	agent.UnitStatus `json:",inline"`
	Offset           int64 `json:"offset,omitempty"` // the checkpoint
}

type (
	Connector = kind.Object[ConnectorSpec, ConnectorStatus]
	Partition = kind.Object[struct{}, PartitionStatus]
	Worker    = kind.Object[struct{}, struct{}]
)

var (
	connectors = kind.Must(kind.Define[ConnectorSpec, ConnectorStatus]("service.example.com/v1", "Connector"))
	partitions = kind.Must(kind.Define[struct{}, PartitionStatus]("service.example.com/v1", "Partition"))
	workers    = kind.Must(kind.Define[struct{}, struct{}]("service.example.com/v1", "Worker")).ClusterScoped()
)

var parts = app.Parts{
	tenants,
	controller.Define(connectors, reconcile).Owns(partitions),
	app.Agents(workers),
	app.Units(partitions).WithNeeds(needs).WithRun(run),
}

// reconcile keeps a connector's partitions, and adds up their status.
func reconcile(ctx context.Context, c client.Client, connector *Connector) (controller.Result, error) {
	owned, err := controller.ListOwned(ctx, partitions)
	if err != nil {
		return controller.Result{}, err
	}
	missing := map[string]bool{}
	for i := range connector.Spec.Partitions {
		missing[fmt.Sprint(connector.Name, "-", i)] = true
	}

	connector.Status = ConnectorStatus{}
	for _, p := range owned {
		if !missing[p.Name] {
			if err := client.For(c, partitions).Delete(ctx, p.Namespace, p.Name); client.IgnoreNotFound(err) != nil {
				return controller.Result{}, err
			}
			continue
		}
		delete(missing, p.Name)
		connector.Status.Records += p.Status.Offset
		if p.Status.Available() {
			connector.Status.Running++
		}
	}

	for name := range missing {
		own := func(p *Partition) error { return controller.Own(connector, p, connectors.Kind()) }
		if _, err := client.For(c, partitions).CreateOrUpdate(ctx, connector.Namespace, name, own); err != nil {
			return controller.Result{}, err
		}
		logging.FromContext(ctx).Info("added a partition", "partition", name)
	}
	return controller.Result{}, nil
}

// needs lets a partition start elsewhere only once it has stopped on a worker that is lost.
func needs(*Partition) agent.Needs {
	return agent.Needs{Policy: agent.Policy{OnLost: agent.Exclusive, Restart: agent.Always}}
}

// run emits a numbered record every five seconds, to the unit's log. A real connector would copy a batch here, and pass the fence along.
// The checkpoint follows the work, so a record can be repeated, but not skipped.
func run(ctx context.Context, t *agent.Task[*Partition]) error {
	logging.FromContext(ctx).Info("resuming", "offset", t.Unit.Status.Offset)
	for offset := t.Unit.Status.Offset + 1; ; offset++ {
		fmt.Fprintln(t.Log, "record", offset, "with fence", t.Unit.Status.Fence)
		if err := t.UpdateStatus(ctx, func(p *Partition) { p.Status.Offset = offset }); err != nil {
			return err
		}
		select {
		case <-time.After(5 * time.Second):
		case <-ctx.Done():
			return nil
		}
	}
}
