package dashboard_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"log"
	"net/http"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/dashboard"
)

func ExampleNew() {
	token := rand.Text()
	cluster, err := keelson.New(keelson.Config{
		Listen: "127.0.0.1:6443",
		Tokens: map[string]authn.User{token: {Name: "ann", Groups: []string{"system:masters"}}},
	})
	if err != nil {
		log.Fatal(err)
	}
	go func() { log.Fatal(cluster.Run(context.Background())) }()

	fmt.Println("log in at http://127.0.0.1:8080/ui/ with", token)
	http.Handle("/ui/", dashboard.New(cluster))
	log.Fatal(http.ListenAndServe("127.0.0.1:8080", nil))
}

func ExampleNewWithConfig() {
	type task = kind.Object[struct{}, agent.UnitStatus]
	tasks := kind.Must(kind.Define[struct{}, agent.UnitStatus]("example.com/v1", "Task"))
	cp, err := controlplane.New(controlplane.Config{Listen: "127.0.0.1:6443", Kinds: []*kind.Kind{tasks.Kind()}})
	if err != nil {
		log.Fatal(err)
	}
	ui, err := dashboard.NewWithConfig(cp, dashboard.Config{
		Title: "Render farm",
		Links: []dashboard.Link{{Title: "Runbook", URL: "https://example.com/runbook"}},
		Health: []dashboard.HealthCheck{dashboard.HealthOf(tasks, func(t *task) dashboard.Health {
			if t.Status.Starts > 3 {
				return dashboard.Health{Level: dashboard.LevelWarning, State: "Flapping", Message: t.Status.Message}
			}
			return dashboard.Health{Level: dashboard.LevelHealthy, State: string(t.Status.Phase)}
		})},
	})
	if err != nil {
		log.Fatal(err)
	}
	http.NewServeMux().Handle("/ui/", ui)
}
