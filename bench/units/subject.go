package main

import (
	"context"
	"errors"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/container"
	"github.com/keelson-dev/keelson/kubelet"
	kruntime "github.com/keelson-dev/keelson/runtime"
	"github.com/keelson-dev/keelson/runtime/cri"
	"github.com/keelson-dev/keelson/runtime/process"
)

// image is the one that .ci/containerd imports.
const image = "example.com/busybox:1"

type job = kind.Object[struct{}, agent.UnitStatus]

var (
	machines = kind.Must(kind.Define[struct{}, struct{}]("example.com/v1", "Machine")).ClusterScoped()
	jobs     = kind.Must(kind.Define[struct{}, agent.UnitStatus]("example.com/v1", "Job"))

	sleep = []string{"sleep", "3600"}
)

// subject is an agent or a kubelet.
type subject struct {
	name  string
	start func(ctx context.Context, o options, cluster *keelson.Cluster, dir string) (*workload, error)
}

// workload is what a subject that has started can run.
type workload struct {
	kind     *kind.Kind
	template kind.Instance
	running  func(kind.Instance) bool
	stop     func() error // stops the subject, and removes its containers
}

func startAgent(ctx context.Context, o options, cluster *keelson.Cluster, dir string) (_ *workload, err error) {
	spec := container.Spec{Command: sleep}
	if o.endpoint != "" {
		spec.Image = image
	}
	runner := container.Runner(&container.Host{Endpoint: o.endpoint}, jobs, func(*job) container.Spec { return spec })
	machine := machines.New()
	machine.Name = "machine"
	cfg := agent.Config{DataDir: dir, Kind: machines.Kind(), Object: machine, Runners: []agent.AnyRunner{runner}, MinFreeBytes: -1}
	if cfg.Servers, err = cluster.Servers(ctx); err != nil {
		return nil, err
	}
	if cfg.CAHash, err = cluster.CAHash(ctx); err != nil {
		return nil, err
	}
	if cfg.Token, err = cluster.AgentToken(ctx, machines.Kind(), time.Hour); err != nil {
		return nil, err
	}
	a, err := agent.Join(ctx, cfg)
	if err != nil {
		return nil, err
	}
	stop := background(ctx, a.Run)
	return &workload{
		kind: jobs.Kind(), template: jobs.New(),
		running: func(unit kind.Instance) bool { return unit.(*job).Status.Available() },
		stop:    func() error { return errors.Join(stop(), a.Close()) },
	}, nil
}

func startKubelet(ctx context.Context, o options, cluster *keelson.Cluster, dir string) (_ *workload, err error) {
	var rt kruntime.Runtime
	if o.endpoint == "" {
		rt, err = process.New(process.Config{Root: dir})
	} else {
		rt, err = cri.Dial(ctx, o.endpoint, cri.Config{SharedMachine: true})
	}
	if err != nil {
		return nil, err
	}
	cleanup := context.WithoutCancel(ctx)
	node, err := cluster.NewNode(ctx, keelson.NodeConfig{Name: "node", Runtime: rt, Kubelet: kubelet.Config{Address: "127.0.0.1"}})
	if err != nil {
		return nil, errors.Join(err, rt.Close(cleanup))
	}
	stop := background(ctx, node.Run)
	return &workload{
		kind: kind.Pod.Kind(),
		template: &corev1.Pod{Spec: corev1.PodSpec{
			AutomountServiceAccountToken: new(false), TerminationGracePeriodSeconds: new(int64(1)),
			Containers: []corev1.Container{{Name: "main", Image: image, Command: sleep}},
		}},
		running: func(pod kind.Instance) bool { return pod.(*corev1.Pod).Status.Phase == corev1.PodRunning },
		stop:    func() error { return errors.Join(stop(), node.StopPods(cleanup), node.Close(), rt.Close(cleanup)) },
	}, nil
}
