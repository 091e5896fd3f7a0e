package manual_test

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/crd"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// TestLogSubresource runs the code of docs/kinds.md.
func TestLogSubresource(t *testing.T) {
	dir := t.TempDir()
	machines := kind.Must(kind.Define[struct{}, struct{}]("vms.example.com/v1", "Machine")).ClusterScoped()
	machines = machines.With(kind.Strategy{Handlers: map[string]kind.Handler{
		"log": {Get: func(_ context.Context, call kind.Call) (io.ReadCloser, error) {
			return os.Open(filepath.Join(dir, call.Object.GetName()+".log"))
		}},
	}})
	require.NoError(t, os.WriteFile(filepath.Join(dir, "m.log"), []byte("booted\n"), 0o600))
	c, m := client.For(start(t, keelson.Config{Kinds: []*kind.Kind{machines.Kind()}}).Client(), machines), machines.New()
	m.Name = "m"
	_, err := c.Create(t.Context(), m)
	require.NoError(t, err)
	log, err := c.Stream(t.Context(), "", "m", "log", nil)
	require.NoError(t, err)
	text, err := io.ReadAll(log)
	require.NoError(t, err)
	require.NoError(t, log.Close())
	require.Equal(t, "booted\n", string(text))
}

type queueSpec struct {
	Workers int32    `json:"workers" minimum:"1" maximum:"9"`
	Order   string   `json:"order,omitempty" enum:"fifo,lifo" default:"fifo" rule:"self == oldSelf" message:"cannot be changed"`
	Topics  []string `json:"topics,omitempty" maxItems:"2" rule:"self.isSorted()"`
}

// TestStructTags runs the code of docs/kinds.md.
func TestStructTags(t *testing.T) {
	queues, err := crd.Tagged(kind.Must(kind.Define[queueSpec, struct{}]("queues.example.com/v1", "Queue")))
	require.NoError(t, err)
	c := client.For(start(t, keelson.Config{Kinds: []*kind.Kind{queues.Kind()}}).Client(), queues)
	q := queues.New()
	q.Namespace, q.Name, q.Spec.Workers = "default", "mail", 10
	_, err = c.Create(t.Context(), q)
	require.ErrorContains(t, err, "spec.workers")
	q.Spec.Workers = 9
	created, err := c.Create(t.Context(), q)
	require.NoError(t, err)
	require.Equal(t, "fifo", created.Spec.Order)
}

type alphaSpec struct {
	Count int32 `json:"count"`
}

type alphaWebsite = kind.Object[alphaSpec, WebsiteStatus]

// TestVersions runs the code of docs/kinds.md.
func TestVersions(t *testing.T) {
	alpha := kind.Must(kind.Define[alphaSpec, WebsiteStatus]("web.example.com/v1alpha1", "Website")).Version(kind.Conversions(websites,
		func(a *alphaWebsite) (*Website, error) {
			return &Website{ObjectMeta: a.ObjectMeta, Spec: WebsiteSpec{Servers: a.Spec.Count}, Status: a.Status}, nil
		},
		func(w *Website) (*alphaWebsite, error) {
			return &alphaWebsite{ObjectMeta: w.ObjectMeta, Spec: alphaSpec{Count: w.Spec.Servers}, Status: w.Status}, nil
		}))
	c := start(t, keelson.Config{Kinds: []*kind.Kind{websites.Kind(), alpha.Kind()}}).Client()
	a := alpha.New()
	a.Namespace, a.Name, a.Spec.Count = "default", "shop", 3
	created, err := client.For(c, alpha).Create(t.Context(), a)
	require.NoError(t, err)
	require.EqualValues(t, 3, created.Spec.Count)
	stored, err := client.For(c, websites).Get(t.Context(), "default", "shop")
	require.NoError(t, err)
	require.EqualValues(t, 3, stored.Spec.Servers)
}
