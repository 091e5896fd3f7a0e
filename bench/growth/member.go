package main

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"runtime/pprof"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/bench/internal/measure"
	"github.com/keelson-dev/keelson/kubelet"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

// Member is a child process that runs a cluster.
type Member struct{}

// perNode is the final number of objects per node. With two pods each, that is about as many as Kubernetes is designed for.
const perNode = 50

// Measure starts a cluster, fills it with objects and stores the cost per object in figures.
func (*Member) Measure(order Order, figures *Figures) (err error) {
	s := subjects()[slices.Index(names(), order.Subject)]
	var cfg keelson.Config
	nodes := 0
	if s.pods {
		nodes = max(1, order.Many/perNode)
	}
	for i := range nodes {
		cfg.Nodes = append(cfg.Nodes, keelson.NodeConfig{
			Name:    fmt.Sprintf("n%d", i),
			Runtime: runtimetest.New(runtimetest.Config{Addresses: netip.PrefixFrom(netip.AddrFrom4([4]byte{10, 88, byte(i), 0}), 24)}),
			Kubelet: kubelet.Config{MaxPods: 200, Capacity: corev1.ResourceList{"cpu": resource.MustParse("1000"), "memory": resource.MustParse("1000Gi")}},
		})
	}
	cluster, err := keelson.New(cfg)
	if err != nil {
		return err
	}
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- cluster.Run(ctx) }()
	defer func() {
		stop()
		err = errors.Join(err, <-ended)
	}()
	if err := cluster.Ready(ctx); err != nil {
		return err
	}
	f := &filling{subject: s, client: cluster.Client(), done: s.done(ctx, cluster.Client())}
	if s.prepare != nil {
		if err := s.prepare(ctx, f.client); err != nil {
			return err
		}
	}
	if err := f.to(ctx, order.Few/5); err != nil {
		return err
	}
	if figures.Few, err = f.measured(ctx, order.Few, order.profile("few")); err != nil {
		return err
	}
	if err := f.to(ctx, order.Many-2*order.Few); err != nil {
		return err
	}
	figures.Many, err = f.measured(ctx, order.Many, order.profile("many"))
	return err
}

func (o Order) profile(name string) string {
	if o.Profile == "" {
		return ""
	}
	return filepath.Join(o.Profile, o.Subject+"-"+name+".pprof")
}

// filling fills a cluster with objects.
type filling struct {
	subject
	client client.Client
	done   *counter
	made   int
}

// to creates objects until there are n, all in their desired state.
func (f *filling) to(ctx context.Context, n int) error {
	for ; f.made < n; f.made++ {
		if err := f.create(ctx, f.client, f.made); err != nil {
			return err
		}
	}
	return f.done.wait(ctx, n)
}

// measured returns the CPU time per object while their number grows to n.
func (f *filling) measured(ctx context.Context, n int, profile string) (time.Duration, error) {
	if profile != "" {
		file, err := os.Create(profile)
		if err != nil {
			return 0, err
		}
		defer func() { _ = file.Close() }() // a reader detects an incomplete profile
		if err := pprof.StartCPUProfile(file); err != nil {
			return 0, err
		}
		defer pprof.StopCPUProfile()
	}
	before, err := measure.Of(os.Getpid())
	if err != nil {
		return 0, err
	}
	more := n - f.made
	if err := f.to(ctx, n); err != nil {
		return 0, err
	}
	after, err := measure.Of(os.Getpid())
	return (after.CPU - before.CPU) / time.Duration(more), err
}
