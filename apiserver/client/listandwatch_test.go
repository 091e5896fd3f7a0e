package client_test

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
)

// loop is a loop over ListAndWatch that continues after errors.
type loop struct {
	lines []string
	errs  []error
	ended bool
}

func startLoop[T kind.Instance](t *testing.T, objects client.Typed[T], opts ...client.Option) *loop {
	l := &loop{}
	go func() {
		for d, err := range objects.ListAndWatch(t.Context(), opts...) {
			line := string(d.Type)
			switch {
			case err != nil:
				line, l.errs = "error", append(l.errs, err)
			case d.Type != client.Reset && d.Type != client.Synced:
				line += " " + d.Object.GetName()
			}
			if d.Err != nil {
				line += "?"
			}
			l.lines = append(l.lines, line)
		}
		l.ended = true
	}()
	return l
}

// after returns what the loop has got since the last call, once some time has passed.
func (l *loop) after(d time.Duration) string {
	synctest.Wait()
	time.Sleep(d)
	synctest.Wait()
	defer func() { l.lines = nil }()
	return strings.Join(l.lines, ", ")
}

// withFleets runs a test in process and over HTTPS, with one fleet and a client that goes through cp.Faults.
func withFleets(t *testing.T, test func(*testing.T, *controllertest.ControlPlane, client.Client)) {
	for _, way := range []string{"in process", "https"} {
		t.Run(way, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cp := controllertest.New(t, controllertest.Kinds(fleets.Kind()))
				controllertest.Create(cp, fleets, newFleet("a", 1))
				c := cp.Client
				if way == "https" {
					c = inMemoryHTTPS(t, cp.Server.HandlerFor(authn.System("test")))
				}
				test(t, cp, cp.Faults.Wrap(c))
			})
		})
	}
}

func TestListAndWatchResumesWithoutListing(t *testing.T) {
	withFleets(t, func(t *testing.T, cp *controllertest.ControlPlane, c client.Client) {
		l := startLoop(t, client.For(c, fleets), client.InNamespace("default"))
		require.Equal(t, "RESET, ADDED a, SYNCED", l.after(0))
		require.Empty(t, l.after(time.Hour), "the server's timeouts do not show")

		for i, err := range []error{io.EOF, io.ErrUnexpectedEOF, apierrors.NewServiceUnavailable("no leader")} {
			require.Equal(t, 1, cp.Faults.EndWatches(err))
			controllertest.Mutate(cp, fleets, "default", "a", func(f *fleet) { f.Spec.Size = int32(10 + i) })
			require.Equal(t, "MODIFIED a", l.after(time.Minute), err)
		}

		cp.Faults.EndWatches(controllertest.Expired())
		require.Equal(t, "RESET, ADDED a, SYNCED", l.after(time.Minute))
	})
}

func TestListAndWatchReportsAnOutage(t *testing.T) {
	refused := errors.New("connection refused")
	for name, fault := range map[string]controllertest.Fault{"fails": {Err: refused}, "hangs": {Delay: 100 * time.Second}} {
		t.Run(name, func(t *testing.T) {
			withFleets(t, func(t *testing.T, cp *controllertest.ControlPlane, c client.Client) {
				l := startLoop(t, client.For(c, fleets))
				l.after(time.Minute)
				outage := cp.Faults.Inject(fault)
				cp.Faults.EndWatches(refused)
				require.Empty(t, l.after(25*time.Second))
				require.Equal(t, "error, error", l.after(time.Minute))
				require.ErrorIs(t, l.errs[1], refused)
				require.Less(t, outage.Hits(), 15, "it backs off")

				outage.Stop()
				require.True(t, strings.HasSuffix(l.after(2*time.Minute), "RESET, ADDED a, SYNCED"))
				require.Empty(t, l.after(time.Hour))
			})
		})
	}
}

func TestListAndWatchEndsWithAnErrorThatLasts(t *testing.T) {
	withFleets(t, func(t *testing.T, cp *controllertest.ControlPlane, c client.Client) {
		requireEnd := func(l *loop, is func(error) bool) {
			t.Helper()
			synctest.Wait()
			require.True(t, l.ended)
			require.True(t, is(l.errs[len(l.errs)-1]), l.errs)
		}
		namesOptions := func(err error) bool { return strings.Contains(err.Error(), "the only options are") }
		badSelector := func(r *client.Request) { r.List.LabelSelector = "a in" }
		requireEnd(startLoop(t, client.For(c, gadgets)), apierrors.IsNotFound)
		requireEnd(startLoop(t, client.For(c, fleets), badSelector), apierrors.IsBadRequest)
		requireEnd(startLoop(t, client.For(c, fleets), client.FromRevision(1)), namesOptions)
		requireEnd(startLoop(t, client.For(c, fleets), client.Limit(1)), namesOptions)

		l := startLoop(t, client.For(c, fleets))
		l.after(time.Minute)
		cp.Faults.EndWatches(apierrors.NewForbidden(fleets.Kind().GroupResource(), "", errors.New("revoked")))
		requireEnd(l, apierrors.IsForbidden)

		// A server that starts may lack a kind for a moment.
		l = startLoop(t, client.For(c, fleets))
		l.after(time.Minute)
		unknown := apierrors.NewNotFound(fleets.Kind().GroupResource(), "")
		cp.Faults.Inject(controllertest.Fault{Err: unknown, Count: 3})
		cp.Faults.EndWatches(io.EOF)
		require.Empty(t, l.after(time.Minute))
		cp.Faults.Inject(controllertest.Fault{Err: unknown})
		cp.Faults.EndWatches(io.EOF)
		l.after(2 * time.Minute)
		requireEnd(l, apierrors.IsNotFound)
	})
}

func TestListAndWatchPassesAnObjectThatCannotBeDecoded(t *testing.T) {
	type narrowSpec struct {
		Size int8 `json:"size"`
	}
	narrow := kind.Must(kind.Define[narrowSpec, fleetStatus]("games.example.com/v1", "Fleet"))
	withFleets(t, func(t *testing.T, cp *controllertest.ControlPlane, c client.Client) {
		controllertest.Create(cp, fleets, newFleet("large", 1000))
		l := startLoop(t, client.For(c, narrow))
		require.Equal(t, "RESET, ADDED a, UNDECODABLE large?, SYNCED", l.after(0))

		controllertest.Mutate(cp, fleets, "default", "a", func(f *fleet) { f.Spec.Size = 1000 })
		controllertest.Mutate(cp, fleets, "default", "large", func(f *fleet) { f.Spec.Size = 1 })
		controllertest.Delete(cp, fleets, "default", "a")
		require.Equal(t, "UNDECODABLE a?, MODIFIED large, DELETED a?", l.after(0))
	})
}

// A goroutine that was left would also fail the bubble.
func TestListAndWatchClosesItsWatch(t *testing.T) {
	withFleets(t, func(t *testing.T, cp *controllertest.ControlPlane, c client.Client) {
		objects := client.For(c, fleets)
		for _, last := range []client.EventType{client.Reset, client.Added, client.Synced, client.Modified} {
			for d, err := range objects.ListAndWatch(context.Background()) {
				require.NoError(t, err)
				if d.Type == last {
					break
				}
				controllertest.Mutate(cp, fleets, "default", "a", func(f *fleet) { f.Spec.Size++ })
			}
		}
		require.Panics(t, func() {
			for _, err := range objects.ListAndWatch(context.Background()) {
				require.NoError(t, err)
				panic(http.ErrAbortHandler)
			}
		})

		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var last error
		for _, last = range objects.ListAndWatch(ctx) {
			cancel()
		}
		require.ErrorIs(t, last, context.Canceled)

		cp.Faults.Inject(controllertest.Fault{Delay: 24 * time.Hour})
		for _, last = range objects.ListAndWatch(context.Background()) {
			break
		}
		require.ErrorContains(t, last, "the server has not responded")
		require.Zero(t, cp.Faults.EndWatches(io.EOF))
	})
}
