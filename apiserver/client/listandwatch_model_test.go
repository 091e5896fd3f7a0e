package client_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap/zaptest"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/store"
)

// inMemoryHTTPS returns a client of a handler that works in a synctest bubble.
func inMemoryHTTPS(t *testing.T, h http.Handler) client.Client {
	c, err := https.New(https.Config{Server: "https://example.com", Transport: httptest.NewTestServer(t, h).Client().Transport})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return c
}

// unstable is a server that can be replaced, and whose streams break at random places.
type unstable struct {
	current atomic.Pointer[apiserver.Server]
	store   *store.Store
	stop    func()

	// budget is how many more bytes the streams get before one breaks. 0 means no limit.
	budget atomic.Int64
	cuts   atomic.Int64
}

// replace stops the server, if there is one, and starts another on a new store.
func (u *unstable) replace(t *testing.T, cfg store.Config, sizes map[string]int32) {
	if u.stop != nil {
		u.stop()
	}
	st, err := store.Open(t.Context(), cfg)
	require.NoError(t, err)
	s, err := apiserver.New(st, apiserver.Config{Kinds: []*kind.Kind{fleets.Kind()}})
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- s.Run(ctx) }()
	u.store, u.stop = st, func() {
		cancel()
		require.NoError(t, <-done)
		require.NoError(t, st.Close())
	}

	for name, size := range sizes {
		_, err := client.For(s.Client(authn.System("test")), fleets).Create(ctx, newFleet(name, size))
		require.NoError(t, err)
	}
	u.current.Store(s)
}

// spend returns how much of n the budget allows.
func (u *unstable) spend(n int64) int64 {
	left := u.budget.Load()
	if left == 0 || left > n {
		u.budget.CompareAndSwap(left, max(left-n, 0))
		return n
	}
	u.budget.Store(0)
	u.cuts.Add(1)
	return left - 1
}

func (u *unstable) direct() client.Client { return u.current.Load().Client(authn.System("test")) }

func (u *unstable) Do(ctx context.Context, req *client.Request) (*client.Response, error) {
	return u.direct().Do(ctx, req)
}

func (u *unstable) Watch(ctx context.Context, req *client.Request) (client.Watcher, error) {
	w, err := u.direct().Watch(ctx, req)
	if err != nil {
		return nil, err
	}
	return breakingWatcher{Watcher: w, server: u}, nil
}

func (u *unstable) View(ctx context.Context, req *client.Request) (*client.View, error) {
	view, err := client.Open(ctx, u.direct(), req)
	if err == nil {
		view.Watcher = breakingWatcher{Watcher: view.Watcher, server: u}
	}
	return view, err
}

func (u *unstable) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	u.current.Load().HandlerFor(authn.System("test")).ServeHTTP(breakingWriter{ResponseWriter: w, server: u}, r)
}

type breakingWatcher struct {
	client.Watcher
	server *unstable
}

func (w breakingWatcher) Next(ctx context.Context) (client.Event, error) {
	const size = 500 // of a typical event
	e, err := w.Watcher.Next(ctx)
	if err == nil && w.server.spend(size) < size {
		return client.Event{}, io.ErrUnexpectedEOF
	}
	return e, err
}

type breakingWriter struct {
	http.ResponseWriter
	server *unstable
}

func (w breakingWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w breakingWriter) Write(data []byte) (int, error) {
	n, err := w.ResponseWriter.Write(data[:w.server.spend(int64(len(data)))])
	if n < len(data) {
		_ = http.NewResponseController(w.ResponseWriter).Flush() // the stream breaks anyway
		panic(http.ErrAbortHandler)
	}
	return n, err
}

// writeAtRandom changes up to four fleets in one transaction, and the model likewise.
func writeAtRandom(t *testing.T, c client.Client, random *rand.Rand, model map[string]int32) {
	objects := client.For(c, fleets)
	var requests []*client.Request
	for _, n := range random.Perm(8)[:1+random.IntN(4)] {
		f := newFleet(fmt.Sprint("f", n), random.Int32())
		stored, err := objects.Get(t.Context(), "default", f.Name)
		require.NoError(t, client.IgnoreNotFound(err))
		model[f.Name] = f.Spec.Size
		switch {
		case err != nil:
			requests = append(requests, objects.CreateRequest(f))
		case random.IntN(3) == 0:
			requests = append(requests, objects.DeleteRequest("default", f.Name))
			delete(model, f.Name)
		default:
			f.ResourceVersion = stored.ResourceVersion
			requests = append(requests, objects.UpdateRequest(f))
		}
	}
	_, err := client.Transact(t.Context(), c, requests...)
	require.NoError(t, err)
}

// fleetCopy is kept by a loop over ListAndWatch, which also checks that no change is repeated.
type fleetCopy struct {
	sizes  map[string]int32
	synced bool
	lists  int
}

func (c *fleetCopy) follow(t *testing.T, objects client.Typed[*fleet]) {
	for d, err := range objects.ListAndWatch(t.Context()) {
		switch {
		case err != nil:
		case d.Type == client.Reset:
			c.sizes, c.synced = map[string]int32{}, false
			c.lists++
		case d.Type == client.Synced:
			c.synced = true
		default:
			size, known := c.sizes[d.Object.Name]
			assert.Equal(t, d.Type != client.Added, known, "%s %s", d.Type, d.Object.Name)
			assert.Equal(t, d.Type == client.Deleted, size == d.Object.Spec.Size, "%s %s", d.Type, d.Object.Name)
			c.sizes[d.Object.Name] = d.Object.Spec.Size
			if d.Type == client.Deleted {
				delete(c.sizes, d.Object.Name)
			}
		}
	}
}

// informerSizes starts an informer, which shares the rules for resuming, and returns a function that reads it.
func informerSizes(t *testing.T, c client.Client) func() map[string]int32 {
	informer := controller.NewInformer(c, fleets, controller.InformerConfig{Logger: zaptest.NewLogger(t)})
	go func() { assert.NoError(t, informer.Run(t.Context())) }()
	return func() map[string]int32 {
		sizes := map[string]int32{}
		for _, f := range informer.List() {
			sizes[f.Name] = f.Spec.Size
		}
		return sizes
	}
}

func TestListAndWatchAgreesWithModel(t *testing.T) {
	for _, way := range []string{"in process", "https"} {
		t.Run(way, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				server := &unstable{}
				server.replace(t, store.Config{}, nil)
				t.Cleanup(func() { server.stop() })
				var c client.Client = server
				if way == "https" {
					c = inMemoryHTTPS(t, server)
				}
				compareWithModel(t, server, c)
			})
		})
	}
}

func compareWithModel(t *testing.T, server *unstable, c client.Client) {
	const rounds = 75
	random := rand.New(rand.NewPCG(1, 2))
	model := map[string]int32{}
	var kept fleetCopy
	go kept.follow(t, client.For(c, fleets))
	informed := informerSizes(t, c)

	var backup bytes.Buffer
	var backedUp map[string]int32
	for round := range rounds {
		server.budget.Store(1 + random.Int64N(4000))
		for range 3 {
			writeAtRandom(t, server.direct(), random, model)
			synctest.Wait()
		}

		// A reader whose stream has broken is now waiting for its next attempt.
		switch round % 25 {
		case 5:
			backup.Reset()
			require.NoError(t, server.store.Snapshot(t.Context(), &backup))
			backedUp = maps.Clone(model)
		case 10, 11, 12:
			revision, err := server.store.Revision(t.Context())
			require.NoError(t, err)
			require.NoError(t, server.store.Compact(t.Context(), revision))
		case 15: // a restore, which raises the revision
			model = maps.Clone(backedUp)
			server.replace(t, store.Config{Restore: &backup}, nil)
		case 20: // earlier data with a lower revision
			model = maps.Clone(backedUp)
			server.replace(t, store.Config{}, model)
		}

		time.Sleep(2 * time.Minute)
		synctest.Wait()
		require.True(t, kept.synced, "round %d", round)
		require.Equal(t, model, kept.sizes, "round %d", round)
		require.Equal(t, model, informed(), "the informer in round %d", round)
	}
	require.Greater(t, server.cuts.Load(), int64(rounds/2))
	require.Greater(t, kept.lists, rounds/25*2, "each replacement needs a list")
	require.Less(t, kept.lists, rounds/4, "a cut needs none")
}
