package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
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
          spec: {type: object, properties: {settings: {type: object, additionalProperties: {type: string}}}}
---
apiVersion: bench.keelson.dev/v1
kind: Record
metadata: {name: first, namespace: default}
`

type record = kind.Object[recordSpec, struct{}]

type recordSpec struct {
	Settings map[string]string `json:"settings"`
}

// records is the client's view of the CRD.
var records = kind.Must(kind.Define[recordSpec, struct{}]("bench.keelson.dev/v1", "Record"))

// newRecord returns 2 kB of JSON, in 20 values that no other object shares.
func newRecord() *record {
	r := records.New()
	r.Spec.Settings = map[string]string{}
	for i := range 20 {
		r.Spec.Settings[fmt.Sprintf("setting-%02d", i)] = rand.Text() + rand.Text() + rand.Text()
	}
	return r
}

// newPod returns a pod that no scheduler reads.
func newPod() *corev1.Pod {
	requests := corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("100m"), corev1.ResourceMemory: resource.MustParse("64Mi")}
	return &corev1.Pod{Spec: corev1.PodSpec{SchedulerName: "none", Containers: []corev1.Container{{
		Name: "web", Image: "registry.example.com/shop:1.2", Resources: corev1.ResourceRequirements{Requests: requests},
		Env: []corev1.EnvVar{{Name: "TRACE_ID", Value: rand.Text()}}, Ports: []corev1.ContainerPort{{ContainerPort: 8080}},
	}}}}
}

func (p *plan) measureWrites(ctx context.Context, s *subject) error {
	if p.objects == 0 {
		return nil
	}
	access, err := s.open("OpenCluster")
	if err != nil {
		return err
	}
	admin, err := connect(access.Admin)
	if err != nil {
		return err
	}
	defer admin.Close()
	if err := write(ctx, s, "custom object", client.For(admin, records), p.objects, newRecord); err != nil {
		return err
	}
	return write(ctx, s, "pod", client.For(admin, kind.Pod), p.objects, newPod)
}

func write[T kind.Instance](ctx context.Context, s *subject, noun string, c client.Typed[T], n int, sample func() T) error {
	objects := make([]T, n)
	data, encodeErr := json.Marshal(sample())
	empty, err := s.counters(true)
	if err := errors.Join(encodeErr, err); err != nil {
		return err
	}
	err = s.series("create a "+noun, n, func(i int) (err error) {
		obj := sample()
		obj.SetNamespace(metav1.NamespaceDefault)
		obj.SetName(fmt.Sprint("object-", i))
		objects[i], err = c.Create(ctx, obj)
		return err
	})
	full, countersErr := s.counters(true)
	if err := errors.Join(err, countersErr); err != nil {
		return err
	}
	heap := float64(full.Heap-empty.Heap) / float64(n*len(data))
	s.figures = append(s.figures, figure{"live heap of a " + noun + ", times its JSON", heap})
	return s.series("update a "+noun, n, func(i int) error {
		objects[i].SetLabels(map[string]string{"revision": "2"})
		_, err := c.Update(ctx, objects[i])
		return err
	})
}
