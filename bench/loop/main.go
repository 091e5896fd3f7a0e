package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"k8s.io/client-go/util/workqueue"

	"github.com/keelson-dev/keelson/reconcile"
)

// batch is the number of keys that are added before waiting for them, so that no side can merge changes and do less work.
const batch = 5000

// backoff is short, so that a retry measures its cost and not its delay.
const backoff = time.Microsecond

type scenario struct {
	name    string
	workers int
	fresh   bool // no key is added twice
	source  bool // Keelson gets the keys from a source, and so tracks which exist
	fails   bool // every other reconcile of a key fails
}

type key struct {
	name  string
	index int
}

// contender starts workers that call work until ctx is canceled, and returns the function that adds a key.
type contender func(ctx context.Context, running *sync.WaitGroup, s scenario, work func(key) error) (func(key), error)

func main() {
	rounds := flag.Int("rounds", 9, "the number of rounds")
	batches := flag.Int("batches", 40, "the number of batches of 5,000 keys in a round")
	flag.Parse()
	if err := run(os.Stdout, *rounds, *batches); err != nil {
		log.Fatal(err)
	}
}

func run(out io.Writer, rounds, batches int) error {
	if rounds < 1 || batches < 1 {
		return fmt.Errorf("-rounds is %d and -batches is %d, want 1 or more of each", rounds, batches)
	}
	var table strings.Builder
	table.WriteString("| Time for a key | Keelson | client-go | Ratio |\n| --- | --- | --- | --- |\n")
	for _, s := range []scenario{
		{name: "known keys, 1 worker", workers: 1},
		{name: "known keys, 8 workers", workers: 8},
		{name: "known keys from a source, 8 workers", workers: 8, source: true},
		{name: "new keys, 8 workers", workers: 8, fresh: true},
		{name: "one retry each, 8 workers", workers: 8, fails: true},
	} {
		var times [2][]float64
		var ratios []float64
		for round := range rounds {
			for turn := range 2 {
				side := (round + turn) % 2
				ns, err := s.measure([]contender{keelson, clientGo}[side], batches)
				if err != nil {
					return fmt.Errorf("%s: %w", s.name, err)
				}
				times[side] = append(times[side], ns)
			}
			ratios = append(ratios, times[1][round]/times[0][round])
		}
		fmt.Fprintf(&table, "| %s | %.0f ns | %.0f ns | %.2f |\n", s.name, median(times[0]), median(times[1]), median(ratios))
	}
	_, err := io.WriteString(out, table.String())
	return err
}

var errPlanned = errors.New("planned failure")

// measure returns the nanoseconds for a key, after checking that each had exactly the planned number of reconciles.
func (s scenario) measure(start contender, batches int) (float64, error) {
	distinct, want := batch, batches
	if s.fresh {
		distinct, want = batch*batches, 1
	}
	if s.fails {
		want *= 2
	}
	keys, calls := make([]key, distinct), make([]int, distinct)
	for i := range keys {
		keys[i] = key{fmt.Sprint("default/object-", i), i}
	}
	var running, pending sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	add, err := start(ctx, &running, s, func(k key) error {
		if calls[k.index]++; s.fails && calls[k.index]%2 == 1 {
			return errPlanned
		}
		pending.Done()
		return nil
	})
	if err != nil {
		return 0, err
	}
	runtime.GC()
	began := time.Now()
	for n := range batches {
		pending.Add(batch)
		for _, k := range keys[n*batch%distinct:][:batch] {
			add(k)
		}
		pending.Wait()
	}
	took := time.Since(began)
	if least, most := slices.Min(calls), slices.Max(calls); least != want || most != want {
		return 0, fmt.Errorf("keys were reconciled %d to %d times, want %d", least, most, want)
	}
	return float64(took) / float64(batch*batches), nil
}

func keelson(ctx context.Context, running *sync.WaitGroup, s scenario, work func(key) error) (func(key), error) {
	keys := make(chan *reconcile.Keys[key], 1)
	source := func(ctx context.Context, k *reconcile.Keys[key]) error {
		keys <- k
		k.Complete()
		<-ctx.Done()
		return nil
	}
	loop, err := reconcile.New("bench", func(_ context.Context, req reconcile.Request[key]) (reconcile.Result, error) {
		return reconcile.Result{}, work(req.Key)
	}, reconcile.Config{Workers: s.workers, BaseDelay: backoff}, source)
	if err != nil {
		return nil, err
	}
	running.Go(func() { _ = loop.Run(ctx) }) // WaitSynced reports a loop that has stopped
	if err := loop.WaitSynced(ctx); err != nil {
		return nil, err
	}
	if s.source {
		return (<-keys).Add, nil
	}
	return loop.Enqueue, nil
}

func clientGo(ctx context.Context, running *sync.WaitGroup, s scenario, work func(key) error) (func(key), error) {
	queue := workqueue.NewTypedRateLimitingQueue(workqueue.NewTypedItemExponentialFailureRateLimiter[key](backoff, time.Minute))
	context.AfterFunc(ctx, queue.ShutDown)
	for range s.workers {
		running.Go(func() {
			for k, stopped := queue.Get(); !stopped; k, stopped = queue.Get() {
				if work(k) != nil {
					queue.AddRateLimited(k)
				} else {
					queue.Forget(k)
				}
				queue.Done(k)
			}
		})
	}
	return queue.Add, nil
}

func median(values []float64) float64 {
	sorted := slices.Sorted(slices.Values(values))
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
}
