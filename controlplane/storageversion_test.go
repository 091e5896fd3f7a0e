package controlplane_test

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
	"github.com/keelson-dev/keelson/store"
)

func TestStorageVersionWaitsForEveryMember(t *testing.T) {
	withLibrary(t, func(t *testing.T, l *library) {
		ctx := t.Context()
		l.found(onlyV1)
		l.createV1("old")

		l.deploy(storesV2, "b")
		migratedOnB := l.migrate("b")
		require.NoError(t, l.createV2("b", "new", 0))
		requireBooksV1(t, l.planes[first].Client(), "new", "old")
		code, body := l.get("b", "/apis/example.com/v2/namespaces/default/books/new")
		require.Equal(t, http.StatusOK, code)
		require.Contains(t, body, `"spec":{"title":"new"}`)

		// An old member writes what a new one has written, and the reverse.
		patch := []byte(`{"spec":{"name":"c"}}`)
		_, err := client.For(l.planes["c"].Client(), booksV1).Patch(ctx, "default", "new", types.MergePatchType, patch)
		require.NoError(t, err)
		applied := &bookV1{Namespace: "default", Name: "new", Spec: bookSpecV1{Name: "c"}}
		_, err = client.For(l.planes["c"].Client(), booksV1).Apply(ctx, applied, client.ManagedBy("old"))
		require.NoError(t, err)
		books := client.For(l.planes["b"].Client(), booksV2)
		patched, err := books.Patch(ctx, "default", "old", types.MergePatchType, []byte(`{"spec":{"title":"b"}}`))
		require.NoError(t, err)
		same, err := books.Update(ctx, booksV2.Copy(patched))
		require.NoError(t, err)
		require.Equal(t, patched.ResourceVersion, same.ResourceVersion, "an update that changes nothing is not written")
		requireBooksV1(t, l.planes["c"].Client(), "c", "b")

		// A member that is down still counts.
		l.deploy(storesV2, first)
		migratedOnFirst := l.migrate(first)
		require.NoError(t, l.planes["c"].stop())
		time.Sleep(time.Minute)
		err = l.createV2(first, "long", 700)
		require.True(t, apierrors.IsInvalid(err), "%v", err)
		require.ErrorContains(t, err, "spec.pages: Forbidden: this value would be lost in v1, in which books.example.com are stored "+
			"until every member reads v2: upgrade or remove the member c")
		l.requireStored(first, "new=v1 old=v1")
		require.Empty(t, migratedOnB)
		require.Empty(t, migratedOnFirst)

		l.deploy(storesV2, "c")
		require.NoError(t, <-l.migrate("c"))
		require.NoError(t, <-migratedOnB)
		require.NoError(t, <-migratedOnFirst)
		require.NoError(t, l.createV2(first, "long", 700))
		l.requireStored(first, "long=v2 new=v2 old=v2")

		l.deploy(onlyV2, first, "b", "c")
		require.NoError(t, l.planes["c"].Health())
	})
}

func TestStorageVersionOfAKindWithoutObjects(t *testing.T) {
	for name, c := range map[string]struct {
		before []*kind.Kind
		want   string
	}{
		"the others have only v1":  {onlyV1, "a=v1"},
		"the others lack the kind": {nil, "a=v2"},
		"the others serve v2":      {storesV1, "a=v2"},
	} {
		t.Run(name, func(t *testing.T) {
			withLibrary(t, func(t *testing.T, l *library) {
				l.found(c.before)
				l.deploy(storesV2, "b")
				require.NoError(t, l.createV2("b", "a", 0))
				l.requireStored("b", c.want)
			})
		})
	}
}

// Once Migrate has returned, v1 can be dropped. That is not so while a member that reads v2 still stores v1.
func TestMigrateWaitsForAMemberThatStoresTheOldVersion(t *testing.T) {
	withLibrary(t, func(t *testing.T, l *library) {
		l.found(storesV1)
		l.createV1("a")
		l.deploy(storesV2, first, "b")
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err := l.planes["b"].Migrate(ctx, booksV2.Kind())
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.ErrorContains(t, err, "the member c does not store v2 yet")

		migrated := l.migrate("b")
		require.NoError(t, l.planes[first].RemoveMember(t.Context(), "c"))
		require.NoError(t, <-migrated)
		l.requireStored("b", "a=v2")
	})
}

func TestMigrateMissesNoWriteInFlight(t *testing.T) {
	withLibrary(t, func(t *testing.T, l *library) {
		l.found(onlyV1)
		l.createV1("a")
		converting, resume := make(chan struct{}), make(chan struct{})
		slowly := func(b *bookV2) (*bookV1, error) {
			if b.Name == "slow" && b.UID != "" {
				converting <- struct{}{}
				<-resume
			}
			return bookToV1(b)
		}
		l.deploy([]*kind.Kind{booksV2.Kind(), booksV1.Version(kind.Conversions(booksV2, bookToV2, slowly)).Kind()}, first)
		l.deploy(storesV2, "b")
		created := make(chan error, 1)
		go func() { created <- l.createV2(first, "slow", 0) }()
		<-converting

		l.deploy(storesV2, "c")
		require.NoError(t, <-l.migrate("c"))
		close(resume)
		require.NoError(t, <-created)
		l.requireStored("c", "a=v2 slow=v2")
	})
}

// quotaOfBooks writes the book named count together with each new one.
type quotaOfBooks struct{ self *controlplane.Self }

func (q quotaOfBooks) validate(ctx context.Context, r *admission.Request) error {
	if !r.Kind.Is(booksV2.Kind()) {
		return nil
	}
	count, err := client.For(q.self.Client(), booksV2).Get(ctx, "default", "count")
	r.With = append(r.With, admission.Beside{Kind: booksV2.Kind(), Object: count, Change: func(now kind.Instance) (kind.Instance, error) {
		changed := booksV2.Copy(now.(*bookV2))
		changed.Spec.Title += "+"
		return changed, nil
	}})
	return err
}

func TestStorageVersionOfWritesByAdmission(t *testing.T) {
	withLibrary(t, func(t *testing.T, l *library) {
		l.found(onlyV1)
		l.createV1("count")
		l.configure = func(_ string, cfg *controlplane.Config) {
			cfg.Self = &controlplane.Self{}
			cfg.Admission = []admission.Plugin{{Name: "books", Validate: quotaOfBooks{cfg.Self}.validate}}
		}
		l.deploy(storesV2, "b")
		require.NoError(t, l.createV2("b", "a", 0))
		requireBooksV1(t, l.planes["c"].Client(), "a", "count+")
	})
}

func TestRollbackOfAStorageVersion(t *testing.T) {
	const cannotRead = "books.example.com are stored in the version v2, which this binary cannot read"
	withLibrary(t, func(t *testing.T, l *library) {
		l.found(onlyV1)
		l.createV1("a")

		// Before the switch.
		l.deploy(storesV2, "b", "c")
		require.NoError(t, l.createV2("b", "b", 0))
		l.deploy(onlyV1, "c")
		l.deploy(storesV2, first)
		require.NoError(t, l.createV2(first, "c", 0))
		requireBooksV1(t, l.planes["c"].Client(), "a", "b", "c")

		// After it, an old binary neither works nor takes the others back.
		l.deploy(storesV2, "c")
		require.NoError(t, l.createV2(first, "d", 0))
		require.ErrorContains(t, l.replace("c", onlyV1).ready(), cannotRead)
		require.ErrorContains(t, l.planes["c"].Health(), cannotRead)
		members, err := l.planes["b"].Members(t.Context())
		require.NoError(t, err)
		require.Contains(t, members[1].Problem, cannotRead)
		require.False(t, members[0].SafeToStop, "a rollback must not continue with the next member")
		require.NoError(t, l.createV2(first, "e", 700))
		l.requireStored(first, "a=v1 b=v1 c=v1 d=v2 e=v2")

		// Nor does one that joins later.
		l.kinds["d"] = onlyV1
		require.ErrorContains(t, l.start("d", l.invitation(first, "d")).ready(), cannotRead)
		require.NoError(t, l.planes[first].RemoveMember(t.Context(), "d"))

		// A release that serves v2 can migrate back, and then the member that has waited starts.
		l.deploy(storesV1, first, "b")
		require.NoError(t, <-l.migrate("b"))
		require.NoError(t, l.planes["c"].ready())
		requireBooksV1(t, l.planes["c"].Client(), "a", "b", "c", "d", "e")
		time.Sleep(5 * time.Second)
		require.NoError(t, l.planes["c"].Health())
		require.NoError(t, l.planes["b"].CheckStop(t.Context(), "b"))
	})
}

// A binary with one version stores it at once.
func TestRunningMemberReportsAnUnknownVersion(t *testing.T) {
	withLibrary(t, func(t *testing.T, l *library) {
		l.found(onlyV1)
		l.deploy(onlyV2, "b")
		require.NoError(t, l.createV2("b", "a", 0))
		time.Sleep(5 * time.Second)
		require.ErrorContains(t, l.planes["c"].Health(), "stored in the version v2")
		code, _ := l.get("c", "/readyz")
		require.Equal(t, http.StatusInternalServerError, code)
		_, err := client.For(l.planes["c"].Client(), booksV1).Watch(t.Context())
		require.ErrorContains(t, err, "example.com/v2", "a watcher must not conclude that the book is deleted")
	})
}

func TestStorageVersionOfASingleMemberAndItsBackup(t *testing.T) {
	withLibrary(t, func(t *testing.T, l *library) {
		ctx := t.Context()
		l.found(onlyV1)
		l.createV1("a")
		l.deploy(storesV2, "b")
		require.NoError(t, l.createV2("b", "b", 0))
		var backup bytes.Buffer
		require.NoError(t, l.planes["b"].Backup(ctx, &backup, controlplane.BackupOptions{}))
		_, err := controlplane.Restore(ctx, &backup, filepath.Join(l.dir, "restored"), nil, controlplane.BackupOptions{})
		require.NoError(t, err)

		require.ErrorContains(t, l.replace("restored", onlyV2).ready(), "stored in the version v1")
		l.deploy(onlyV1, "restored")
		requireBooksV1(t, l.planes["restored"].Client(), "a", "b")
		require.NoError(t, l.replace("restored", storesV2).ready())
		require.NoError(t, l.createV2("restored", "c", 700))
		require.NoError(t, <-l.migrate("restored"))
		l.requireStored("restored", "a=v2 b=v2 c=v2")
	})
}

// A bare API server publishes nothing, like a member of an earlier release.
func TestStorageVersionWithASilentMember(t *testing.T) {
	withLibrary(t, func(t *testing.T, l *library) {
		var listeners sync.Map
		disks := map[string]*store.MemoryDisk{"a": {}, "b": {}, "c": {}}
		member := func(name string) *controlplane.MemberConfig {
			listener := memnet.Listen(name + ":1")
			listeners.Store(name+":1", listener)
			return &controlplane.MemberConfig{
				Name: name, Peers: []store.Peer{{Name: "a", Addr: "a:1"}, {Name: "b", Addr: "b:1"}, {Name: "c", Addr: "c:1"}},
				Listener: listener, Disk: disks[name],
				Dial: func(ctx context.Context, address string) (net.Conn, error) {
					if to, ok := listeners.Load(address); ok {
						return to.(*memnet.Listener).Dial(ctx)
					}
					return nil, net.ErrClosed
				},
			}
		}
		l.configure = func(host string, cfg *controlplane.Config) {
			*cfg = controlplane.Config{Kinds: cfg.Kinds, Member: member(host)}
		}
		l.replace("a", storesV2)
		l.deploy(storesV2, "b")

		m := member("c")
		bare := store.Config{Name: m.Name, Peers: m.Peers, Listener: m.Listener, Dial: m.Dial, MemoryDisk: m.Disk}
		s, err := store.Open(t.Context(), bare)
		require.NoError(t, err)
		defer s.Close()
		silent, err := apiserver.New(s, apiserver.Config{Kinds: onlyV1})
		require.NoError(t, err)
		go func() { _ = silent.Run(t.Context()) }() // it fails when its store is closed
		time.Sleep(15 * time.Second)

		migrated := l.migrate("a")
		require.NoError(t, l.createV2("a", "first", 0))
		require.NoError(t, l.createV2("b", "second", 0))
		require.ErrorContains(t, l.createV2("b", "long", 700), "the member c")
		time.Sleep(time.Minute)
		requireBooksV1(t, silent.Client(authn.System("admin")), "first", "second")

		require.NoError(t, s.Close())
		l.deploy(storesV2, "c")
		require.NoError(t, <-migrated)
		l.requireStored("a", "first=v2 second=v2")
	})
}

func TestStorageVersionOfUnits(t *testing.T) {
	withLibrary(t, func(t *testing.T, l *library) {
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		shelves := kind.Must(kind.Define[struct{}, struct{}]("example.com/v1", "Shelf")).ClusterScoped()
		l.configure = func(_ string, cfg *controlplane.Config) {
			units := agent.Units[kind.Instance]{Kind: kind.Untyped(cfg.Kinds[0])}
			cfg.Kinds = append([]*kind.Kind{shelves.Kind()}, cfg.Kinds...)
			cfg.Agents = []controlplane.Agents{{Kind: shelves.Kind(), Runs: []agent.AnyUnits{units}}}
		}
		l.found(onlyV1)

		// The agent keeps the old release, and writes through whichever member it reaches.
		hash, err := l.planes[first].CAHash(ctx)
		require.NoError(t, err)
		token, err := l.planes[first].AgentToken(ctx, shelves.Kind(), time.Hour)
		require.NoError(t, err)
		shelf := shelves.New()
		shelf.Name = "top"
		var starts atomic.Int32
		run := func(ctx context.Context, task *agent.Task[*bookV1]) error {
			if task.Unit.Name == "endless" {
				starts.Add(1)
				<-ctx.Done()
			}
			return nil
		}
		a, err := agent.Join(ctx, agent.Config{
			Servers: []string{l.planes["b"].URL(), l.planes["c"].URL(), l.planes[first].URL()}, CAHash: hash, Token: token,
			DataDir: t.TempDir(), Dial: l.dialer("agent"), Kind: shelves.Kind(), Object: shelf,
			Runners: []agent.AnyRunner{agent.Runner[*bookV1]{Kind: booksV1, Run: run}},
		})
		require.NoError(t, err)
		stopped := make(chan error, 1)
		go func() { stopped <- a.Run(ctx) }()
		l.createV1("endless")

		var migrations []<-chan error
		for _, host := range []string{"b", first, "c"} {
			l.deploy(storesV2, host)
			migrations = append(migrations, l.migrate(host))
			require.NoError(t, l.createV2(host, host, 0))
			time.Sleep(time.Minute)
			for reader, p := range l.planes {
				page, err := client.For(p.Client(), booksV1).List(ctx)
				require.NoError(t, err, reader)
				for _, book := range page.Items {
					succeeded := book.Status.Phase == agent.Succeeded
					require.Equal(t, book.Name != "endless", succeeded, "%s on %s: %+v", book.Name, reader, book.Status)
				}
				require.NoError(t, p.Health(), reader)
			}
		}
		for _, migrated := range migrations {
			require.NoError(t, <-migrated)
		}
		l.requireStored("c", "b=v2 c=v2 endless=v2 member-1=v2")
		require.EqualValues(t, 1, starts.Load())
		stop()
		require.NoError(t, <-stopped)
	})
}

// The members publish them in one of the store's ClientURLs, whose length is otherwise limited.
func TestStorageVersionsOfManyKinds(t *testing.T) {
	var kinds []*kind.Kind
	for i := range 100 {
		kinds = append(kinds, kind.Must(kind.Define[struct{}, struct{}]("example.com/v1", fmt.Sprint("Kind", i))).Kind())
	}
	during(t, controlplane.Config{Kinds: kinds}, func(cp *controlplane.ControlPlane) { require.NoError(t, cp.Health()) })
}
