package plugins_test

import (
	"context"
	"errors"
	"fmt"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/scheduler/plugins"
)

// explain asks a scheduler about a pod that uses the claim "data", in a cluster with the objects of a manifest.
func explain(manifest string) {
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan error, 2)
	err := func() error {
		cluster, err := keelson.New(keelson.Config{Without: keelson.Controllers | keelson.Scheduler})
		if err != nil {
			return err
		}
		go func() { ended <- cluster.Run(ctx) }()
		if _, err := client.Apply(ctx, cluster.Client(), cluster.Kinds(), []byte(manifest)); err != nil {
			return err
		}
		s, err := scheduler.New(cluster.Client(), plugins.Default(), scheduler.Config{})
		if err != nil {
			return err
		}
		go func() { ended <- s.Run(ctx) }()
		if err := s.Ready(ctx); err != nil {
			return err
		}
		web := &corev1.Pod{Namespace: "default", Name: "web", Spec: corev1.PodSpec{Volumes: []corev1.Volume{{Name: "v"}}}}
		web.Spec.Volumes[0].PersistentVolumeClaim = &corev1.PersistentVolumeClaimVolumeSource{ClaimName: "data"}
		why, err := s.Explain(web)
		if err != nil {
			return err
		}
		for _, t := range why.Targets {
			fmt.Printf("%s: %s\n", t.Target, t.Reasons[0].Reason)
		}
		return nil
	}()
	stop()
	if err := errors.Join(err, <-ended, <-ended); err != nil {
		fmt.Println(err)
	}
}

const aNode = `{apiVersion: v1, kind: Node, metadata: {name: a}, status: {allocatable: {pods: 9}}}`

func ExampleVolumeBinding() {
	explain(aNode)
	// Output:
	// a: persistentvolumeclaim "data" not found
}

func ExampleVolumeRestrictions() {
	explain(aNode + `
---
{apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: disks}, provisioner: example.com/disks, volumeBindingMode: WaitForFirstConsumer}
---
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data}, spec: {storageClassName: disks, accessModes: [ReadWriteOncePod], resources: {requests: {storage: 1Gi}}}}
---
{apiVersion: v1, kind: Pod, metadata: {name: first}, spec: {nodeName: a, containers: [{name: c, image: i}], volumes: [{name: v, persistentVolumeClaim: {claimName: data}}]}}`)
	// Output:
	// a: node(s) unavailable due to PersistentVolumeClaim with ReadWriteOncePod access mode already in-use by another pod
}
