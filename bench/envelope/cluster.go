package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authn/pki"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/bench/internal/controlplane"
	"github.com/keelson-dev/keelson/bench/internal/measure"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

const (
	callers  = 8   // goroutines that register nodes
	window   = 600 // how many pods may be requested and not started
	patience = 5 * time.Minute
)

// cluster is one round of one control plane.
type cluster struct {
	*plan
	plane   *controlplane.Plane
	admin   *https.Client
	figures []figure

	background          sync.WaitGroup
	registered, started atomic.Int64
	latencies           atomic.Pointer[latencies] // nil outside the churn step
}

func measureCluster(ctx context.Context, p *plan, kind string) (_ []figure, err error) {
	credentials, credentialsErr := controlplane.NewCredentials()
	dir, err := os.MkdirTemp("", "envelope-")
	defer os.RemoveAll(dir)
	if err := errors.Join(credentialsErr, err); err != nil {
		return nil, err
	}
	c := &cluster{plan: p}
	if c.plane, err = controlplane.Start(ctx, controlplane.Order{Kind: kind, Dir: dir}, p.server, credentials); err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, c.plane.Stop()) }()
	if kind == controlplane.Kube {
		if _, err := c.plane.Controllers(p.controllers, p.scheduler); err != nil {
			return nil, err
		}
	}
	if c.admin, err = c.connect("admin", authn.GroupMasters); err != nil {
		return nil, err
	}
	defer c.admin.Close()
	defer c.background.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	c.background.Go(func() {
		for rungroup.Sleep(ctx, 20*time.Second) {
			c.progress.Printf("%s: %d nodes have started %d pods", kind, c.registered.Load(), c.started.Load())
		}
	})
	for _, step := range []func(context.Context) error{c.addNodes, c.addPods, c.rest, c.runChurn} {
		if err := step(ctx); err != nil {
			return nil, err
		}
	}
	used, err := c.plane.Used()
	c.report("peak memory", float64(used.Peak), measure.Bytes)
	return c.figures, err
}

func (c *cluster) connect(user, group string) (*https.Client, error) {
	ca := c.plane.Credentials.CA
	pair, err := ca.Issue(pki.Request{CommonName: user, Organizations: []string{group}, Client: true})
	if err != nil {
		return nil, err
	}
	return https.New(https.Config{
		Server: c.plane.URL, CAData: ca.CertPEM(), CertData: pair.CertPEM, KeyData: pair.KeyPEM, DisableCompression: true,
	})
}

func (c *cluster) report(name string, value float64, format func(float64) string) {
	c.progress.Printf("%s: %s: %s", c.plane.Kind, name, format(value))
	c.figures = append(c.figures, figure{name, value, format})
}

func (c *cluster) reportCores(name string, s measure.Sample) {
	c.report(name, s.CPU.Seconds()/s.Elapsed.Seconds(), func(cores float64) string { return fmt.Sprintf("%.3f cores", cores) })
}

// step measures and profiles work.
func (c *cluster) step(name string, work func() error) (s measure.Sample, err error) {
	if file := filepath.Join(c.profiles, name); c.profiles != "" && c.plane.Kind == controlplane.Keelson {
		if err := c.plane.Profile(file + ".cpu"); err != nil {
			return s, err
		}
		defer func() { err = cmp.Or(err, c.plane.Profile(""), c.plane.Heap(file+".heap")) }()
	}
	return c.plane.Spent(func() (measure.Sample, error) {
		start := time.Now()
		if err := work(); err != nil {
			return measure.Sample{}, fmt.Errorf("%s: %w", name, err)
		}
		return measure.Sample{Elapsed: time.Since(start)}, nil
	})
}

func (c *cluster) addNodes(ctx context.Context) error {
	s, err := c.step("nodes", func() error {
		_, err := measure.Each(ctx, callers, c.nodes, func(_ context.Context, _, i int) error { return c.startNode(ctx, i) })
		return err
	})
	if err == nil {
		c.report("CPU to register a node", float64(s.CPU)/float64(c.nodes), measure.Span)
	}
	return err
}

func (c *cluster) addPods(ctx context.Context) error {
	s, err := c.step("pods", func() error {
		for first := 0; first < c.pods; first += podsPerDeployment {
			if err := c.awaitStarts(ctx, first-window); err != nil {
				return err
			}
			if first%podsPerNamespace == 0 {
				namespace := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: namespaceOf(first)}}
				if _, err := client.For(c.admin, kind.Namespace).Create(ctx, namespace); err != nil {
					return err
				}
			}
			if _, err := client.For(c.admin, kind.Deployment).Create(ctx, newDeployment(first, min(podsPerDeployment, c.pods-first))); err != nil {
				return err
			}
		}
		return c.awaitStarts(ctx, c.pods)
	})
	if err == nil {
		c.report("time to start all pods", float64(s.Elapsed), measure.Span)
		c.report("CPU to start a pod", float64(s.CPU)/float64(c.pods), measure.Span)
	}
	return err
}

func (c *cluster) awaitStarts(ctx context.Context, n int) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for c.started.Load() < int64(n) {
		if !rungroup.Sleep(ctx, 20*time.Millisecond) {
			return fmt.Errorf("%d of %d pods have started: %w", c.started.Load(), n, ctx.Err())
		}
	}
	return nil
}

func (c *cluster) rest(ctx context.Context) error {
	s, err := c.step("rest", func() error {
		rungroup.Sleep(ctx, c.hold/4)
		return ctx.Err()
	})
	if err == nil {
		c.reportCores("CPU at rest", s)
	}
	return err
}
