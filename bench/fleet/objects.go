package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"sync/atomic"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/bench/internal/measure"
)

// recordManifest ends with an object, so that applying it waits until the CRD is served.
const recordManifest = `
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: records.bench.keelson.dev}
spec:
  group: bench.keelson.dev
  scope: Namespaced
  names: {plural: records, kind: Record}
  versions:
  - name: v1
    served: true
    storage: true
    schema:
      openAPIV3Schema:
        type: object
        properties:
          status: {type: object}
          spec:
            type: object
            properties:
              settings: {type: object, additionalProperties: {type: string}}
---
apiVersion: bench.keelson.dev/v1
kind: Record
metadata: {name: first, namespace: default}
`

type recordSpec struct {
	Settings map[string]string `json:"settings"`
}

// records is the client's view of the CRD.
var records = kind.Must(kind.Define[recordSpec, struct{}]("bench.keelson.dev/v1", "Record"))

// newRecord returns 2 kB of JSON, in 20 values that no other object shares.
func newRecord(number int) *kind.Object[recordSpec, struct{}] {
	r := records.New()
	r.Namespace, r.Name = metav1.NamespaceDefault, fmt.Sprintf("record-%d", number)
	r.Spec.Settings = map[string]string{}
	for i := range 20 {
		r.Spec.Settings[fmt.Sprintf("setting-%02d", i)] = rand.Text() + rand.Text() + rand.Text()
	}
	return r
}

// Storage is the role of a control plane that serves CRDs.
type Storage struct{}

// OpenStorage starts the control plane in a directory, and creates the CRD.
func (Storage) OpenStorage(dir string, admin *https.Kubeconfig) error {
	cluster, err := keelson.New(keelson.Config{DataDir: dir, Listen: freePort})
	if err != nil {
		return err
	}
	background("control plane", cluster.Run)
	if *admin, err = cluster.Kubeconfig(context.Background()); err != nil {
		return err
	}
	_, err = client.Apply(context.Background(), cluster.Client(), cluster.Kinds(), []byte(recordManifest))
	return err
}

func measureObjects(ctx context.Context, p *plan, t *table) error {
	dir, err := os.MkdirTemp(p.dir, "fleet-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	process, err := measure.Start()
	if err != nil {
		return err
	}
	defer kill(process)
	kubeconfig, err := call[https.Kubeconfig](ctx, process, "OpenStorage", dir)
	if err != nil {
		return err
	}
	admin, err := connect(kubeconfig)
	if err != nil {
		return err
	}
	defer admin.Close()
	return storeObjects(ctx, &meter{plan: p, size: p.objects, table: t, processes: []*measure.Process{process}}, admin)
}

func storeObjects(ctx context.Context, m *meter, admin client.Client) error {
	sample, sampleErr := json.Marshal(newRecord(0))
	empty, err := m.footprint(ctx)
	if err := errors.Join(sampleErr, err); err != nil {
		return err
	}
	var created atomic.Int64
	create := func(ctx context.Context, i int) error {
		_, err := client.For(admin, records).Create(ctx, newRecord(i))
		if err == nil {
			created.Add(1)
		}
		return err
	}
	c, err := m.step(ctx, "objects", func() error {
		return m.drive(ctx, m.size, create, func() (int, error) { return int(created.Load()), nil })
	})
	if err != nil {
		return err
	}
	full, err := m.footprint(ctx)
	if err != nil {
		return err
	}
	size := float64(len(sample) * m.size)
	resident, live := float64(full.Anonymous-empty.Anonymous), float64(full.Heap-empty.Heap)
	m.report("JSON of an object", "%s", byteCount(len(sample)))
	m.reportCost("one create", c, m.size)
	m.report("resident memory for the objects", "%s, %.1f times their size", byteCount(resident), resident/size)
	m.report("live heap for the objects", "%s, %.1f times their size", byteCount(live), live/size)
	return m.profile(ctx, "Heap", "objects", ".heap")
}
