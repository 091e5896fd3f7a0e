package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/bench/internal/measure"
	"github.com/keelson-dev/keelson/gateway"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// Agents share the machine's ports, below the kernel's ephemeral range.
const firstPort, portsPerAgent, maxBusyAgents = 10000, 4, 5000

func portRange(number int) string {
	first := firstPort + number%maxBusyAgents*portsPerAgent
	return fmt.Sprintf("%d-%d", first, first+portsPerAgent-1)
}

func serveJob(t *agent.Task[*job]) error {
	listener, err := t.Listen("http")
	if err != nil {
		return err
	}
	return http.Serve(listener, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, t.Unit.Name) }))
}

// Gateway starts a gateway, at which the path of a request names its unit.
func (m *Member) Gateway(_ none, address *string) error {
	units := client.For(m.plane.Client(), jobs)
	route := func(r *http.Request) (gateway.Target, error) {
		unit, err := units.Get(r.Context(), metav1.NamespaceDefault, r.URL.Path[1:], client.Cached())
		return gateway.Target{Unit: unit, Port: "http"}, err
	}
	logger, loggerErr := warnings()
	handler, handlerErr := gateway.New(m.plane.Client(), jobs.Kind(), route, gateway.Config{Logger: logger})
	listener, err := net.Listen("tcp", freePort)
	if err := errors.Join(loggerErr, handlerErr, err); err != nil {
		return err
	}
	background("gateway", func(context.Context) error { return http.Serve(listener, handler) })
	*address = listener.Addr().String()
	return nil
}

// serveTraffic requests every unit through every member, and then through the first alone while the others are frozen.
func (f *fleet) serveTraffic(ctx context.Context) (err error) {
	if f.traffic == 0 {
		return nil
	}
	if err := f.spareCPU(ctx); err != nil {
		return err
	}
	gateways := make([]string, f.members)
	for i, p := range f.processes {
		if gateways[i], err = call[string](ctx, p, "Gateway", none{}); err != nil {
			return err
		}
	}
	if err := f.requestUnits(ctx, "warm-up", gateways, f.ramp); err != nil {
		return err
	}
	if err := f.requestUnits(ctx, "traffic", gateways, 0); err != nil || f.members == 1 {
		return err
	}
	all := f.processes
	f.processes = all[:1] // the frozen ones cannot be measured
	err = errors.Join(signalAll(all[1:], syscall.SIGSTOP), f.requestUnits(ctx, "no quorum", gateways[:1], 0))
	f.processes = all
	if err := errors.Join(err, signalAll(all[1:], syscall.SIGCONT)); err != nil {
		return err
	}
	return f.requestUnits(ctx, "recovery", gateways[:1], 0)
}

func signalAll(processes []*measure.Process, signal syscall.Signal) (err error) {
	for _, p := range processes {
		err = errors.Join(err, syscall.Kill(p.PID(), signal))
	}
	return err
}

// requestUnits is a step with one user for each unit and gateway. Their first requests are spread over ramp, or at least one interval.
func (f *fleet) requestUnits(ctx context.Context, step string, gateways []string, ramp time.Duration) error {
	web := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: clients}, Timeout: time.Minute}
	defer web.CloseIdleConnections()
	var sent, failed atomic.Int64
	longest := make([]time.Duration, f.size*len(gateways)) // by user
	c, err := f.step(ctx, step, func() error {
		var users sync.WaitGroup
		defer users.Wait()
		active, stop := context.WithCancel(ctx)
		defer stop()
		for i := range longest {
			users.Go(func() {
				pause := max(ramp, f.traffic) * time.Duration(i) / time.Duration(len(longest))
				for rungroup.Sleep(active, pause) {
					began := time.Now()
					sent.Add(1)
					err := requestUnit(ctx, web, gateways[i%len(gateways)], fmt.Sprint("resident-", i/len(gateways)))
					if err != nil && failed.Add(1) == 1 {
						f.progress.Printf("%d: %s: the first failed request: %v", f.size, step, err)
					}
					longest[i], pause = max(longest[i], time.Since(began)), f.traffic-time.Since(began)
				}
			})
		}
		return f.idle(ctx, max(ramp, f.hold))
	})
	connections, sumErr := f.sum(ctx, "Extra")
	var resident int64
	for _, p := range f.processes { // without the garbage collection of footprint, during which kept connections would expire
		usage, usageErr := measure.Of(p.PID())
		resident, err = max(resident, usage.Resident), errors.Join(err, usageErr)
	}
	if err := errors.Join(err, sumErr); err != nil {
		return err
	}
	f.reportWorst(step+": failed requests", "%d of %d", int(failed.Load()), sent.Load())
	f.reportWorst(step+": longest request", "%.2f s", slices.Max(longest).Seconds())
	f.report(step+": CPU", "%.3f cores", c.cpu.Seconds()/c.elapsed.Seconds())
	f.report(step+": resident memory", "%s", byteCount(resident))
	f.report(step+": tunnels and other extra connections", "%d", connections)
	return nil
}

func requestUnit(ctx context.Context, web *http.Client, address, name string) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+"/"+name, nil)
	if err != nil {
		return err
	}
	response, err := web.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err == nil && string(body) != name {
		return fmt.Errorf("%s: %s: %q", name, response.Status, body)
	}
	return err
}
