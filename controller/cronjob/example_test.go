package cronjob_test

import (
	"context"
	"fmt"
	"log"
	"sync"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/builtin"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/cronjob"
	"github.com/keelson-dev/keelson/store"
)

// The controller was down for two days. Only the latest missed run is started.
func ExampleNew() {
	ctx, cancel := context.WithCancel(context.Background())
	st, err := store.Open(ctx, store.Config{})
	if err != nil {
		log.Fatal(err)
	}
	server, err := apiserver.New(st, apiserver.Config{Kinds: builtin.Kinds()})
	if err != nil {
		log.Fatal(err)
	}
	c := server.Client(authn.System("example"))
	manager, err := controller.NewManager(c, controller.ManagerConfig{})
	if err != nil {
		log.Fatal(err)
	}
	if err := cronjob.New(manager, cronjob.Config{}); err != nil {
		log.Fatal(err)
	}
	var running sync.WaitGroup
	running.Go(func() { _ = server.Run(ctx) })
	defer func() {
		cancel()
		running.Wait()
		_ = st.Close()
	}()
	if _, err := client.Apply(ctx, c, server.Kinds(), []byte(`
apiVersion: v1
kind: Namespace
metadata: {name: shop}
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: report, namespace: shop}
spec:
  schedule: "@hourly"
  jobTemplate:
    spec:
      template:
        spec: {restartPolicy: Never, containers: [{name: report, image: report}]}
`)); err != nil {
		log.Fatal(err)
	}
	if _, err := client.For(c, kind.CronJob).MutateStatus(ctx, "shop", "report", func(c *batchv1.CronJob) error {
		c.Status.LastScheduleTime = &metav1.Time{Time: time.Now().Add(-48 * time.Hour)}
		return nil
	}); err != nil {
		log.Fatal(err)
	}
	running.Go(func() { _ = manager.Run(ctx) })
	if err := manager.Idle(ctx); err != nil {
		log.Fatal(err)
	}
	jobs, err := client.For(c, kind.Job).List(ctx, client.InNamespace("shop"))
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(len(jobs.Items), "job")
	// Output: 1 job
}
