package controlplane_test

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/app"
	"github.com/keelson-dev/keelson/controlplane"
)

var (
	databases = kind.Must(kind.Define[struct{}, agent.UnitStatus]("example.com/v1", "Database"))
	servers   = kind.Must(kind.Define[struct{}, struct{}]("example.com/v1", "Server")).ClusterScoped()

	// databasePool names the kinds of the application's parts.
	databasePool = controlplane.Agents{Kind: servers.Kind(), Runs: []agent.AnyUnits{app.Units(databases).Units()}}
)

func ExampleAgents_MoveData() {
	admin, err := https.FromKubeconfig("admin.kubeconfig")
	if err != nil {
		log.Fatal(err)
	}
	moved, err := databasePool.MoveData(context.Background(), admin, controlplane.DataMove{
		Kind: databases.Kind(), Namespace: "default", Name: "orders",
		From:     "old", // so that a repeated call does not move it again
		Progress: func(p controlplane.DataMoveProgress) { fmt.Println(p.Step, p.Bytes, p.Note) },
	})
	if err != nil {
		log.Fatal(err)
	}
	if !moved.Unchanged {
		fmt.Println("the data is now on", moved.Agent)
	}
}

func ExampleAgents_DrainData() {
	admin, err := https.FromKubeconfig("admin.kubeconfig")
	if err != nil {
		log.Fatal(err)
	}
	left, err := databasePool.DrainData(context.Background(), admin, controlplane.DataDrain{Agent: "old"})
	if err != nil {
		log.Fatal(err)
	}
	if len(left) > 0 {
		fmt.Println("export these directories before you destroy the machine:", left)
	}
}

func ExampleAgents_ExportData() {
	admin, err := https.FromKubeconfig("admin.kubeconfig")
	if err != nil {
		log.Fatal(err)
	}
	archive, err := os.Create("orders.tar")
	if err != nil {
		log.Fatal(err)
	}
	err = databasePool.ExportData(context.Background(), admin, archive, controlplane.DataExport{
		Kind: databases.Kind(), Namespace: "default", Name: "orders", Stop: true,
		Progress: func(p controlplane.DataProgress) { fmt.Println(p.Bytes, p.Note) },
	})
	if err != nil {
		log.Fatal(err)
	}
	if err := archive.Close(); err != nil {
		log.Fatal(err)
	}
}

// An import creates data without an owner. The adoption then gives it to the unit, which restarts with it.
func ExampleAgents_ImportData() {
	ctx := context.Background()
	admin, err := https.FromKubeconfig("admin.kubeconfig")
	if err != nil {
		log.Fatal(err)
	}
	archive, err := os.Open("orders.tar")
	if err != nil {
		log.Fatal(err)
	}
	defer archive.Close()
	target := controlplane.DataImport{Agent: "new", Kind: databases.Kind(), Namespace: "default", Name: "orders"}
	id, err := databasePool.ImportData(ctx, admin, archive, target)
	if err == nil {
		_, err = databasePool.AdoptData(ctx, admin, controlplane.DataAdoption{IDs: []string{id}})
	}
	if err != nil {
		log.Print(err)
	}
}
