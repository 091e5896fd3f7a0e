package manual_test

import (
	"context"
	"errors"
	"net"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/runtime/cri"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
	"github.com/keelson-dev/keelson/store"
)

// What README.md and docs/ show of Go, where no package has an example of it. TestSnippets sees to it that they show what stands here.

type FleetSpec struct {
	Servers int `json:"servers"`
}

type FleetStatus struct {
	Running int `json:"running"`
}

var fleets = kind.Must(kind.Define[FleetSpec, FleetStatus]("games.example.com/v1", "Fleet")).With(kind.Strategy{Status: true})

func addFleets(m *controller.Manager) error {
	all := controller.InformerFor(m, fleets)
	_, err := controller.New(m, "fleets", controller.ReconcilerFunc(func(ctx context.Context, key controller.Key) (controller.Result, error) {
		f, ok := all.Get(key.Namespace, key.Name)
		if !ok {
			return controller.Result{}, nil // deleted: what it owned goes with it
		}
		if age := time.Since(f.CreationTimestamp.Time); age < time.Hour {
			return controller.Result{RequeueAfter: time.Hour - age}, nil
		}
		_, err := client.For(m.Client(), fleets).MutateStatus(ctx, key.Namespace, key.Name, func(f *kind.Object[FleetSpec, FleetStatus]) error {
			f.Status.Running = f.Spec.Servers
			return nil
		})
		return controller.Result{}, err
	}), controller.Config{Workers: 4}, controller.For(fleets))
	return err
}

const duel = `{apiVersion: games.example.com/v1, kind: Fleet, metadata: {name: duel, namespace: default}, spec: {servers: 3}}`

func TestFleets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // the hour takes no time
		cp := controllertest.New(t, controllertest.Kinds(fleets.Kind()))
		require.NoError(t, addFleets(cp.Manager))
		cp.Start()
		cp.Apply(duel)
		time.Sleep(time.Hour)
		cp.Idle() // every controller has done all there is to do
		require.Equal(t, 3, controllertest.Get(cp, fleets, "default", "duel").Status.Running)
	})
}

func kubeconfigs(ctx context.Context, dir string, checkSizes func(context.Context, *admission.Request) error) (err error) {
	cluster, err := keelson.New(keelson.Config{ // the zero Config is a control plane in memory, without a socket
		Kinds:       []*kind.Kind{fleets.Kind()},
		Controllers: []func(*controller.Manager) error{addFleets},
		Admission:   []admission.Plugin{{Name: "sizes", Validate: checkSizes}}, // a say in every write
		Nodes:       []keelson.NodeConfig{{Name: "rack-1"}},                    // its pods are processes of this machine
		DataDir:     dir,
		Listen:      "127.0.0.1:0",
	})
	if err != nil {
		return err
	}
	ctx, stop := context.WithCancel(ctx)
	ended := make(chan error, 1)
	go func() { ended <- cluster.Run(ctx) }()
	defer func() { stop(); err = errors.Join(err, <-ended) }()
	admin, err := cluster.Kubeconfig(ctx)
	if err != nil {
		return err
	}
	ann, err := cluster.KubeconfigFor(ctx, authn.User{Name: "ann", Groups: []string{"builders"}})
	if err != nil {
		return err
	}
	return errors.Join(admin.Write(filepath.Join(dir, "admin.kubeconfig")), ann.Write(filepath.Join(dir, "ann.kubeconfig")))
}

func TestKubeconfigs(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, kubeconfigs(t.Context(), dir, func(context.Context, *admission.Request) error { return nil }))
	require.FileExists(t, filepath.Join(dir, "ann.kubeconfig"))
}

func inContainers(ctx context.Context, endpoint string) (*keelson.Cluster, *cri.Runtime, error) {
	containers, err := cri.Dial(ctx, endpoint, cri.Config{}) // such as unix:///run/containerd/containerd.sock
	if err != nil {
		return nil, nil, err
	}
	cluster, err := keelson.New(keelson.Config{
		Nodes: []keelson.NodeConfig{{Name: "rack-1", Runtime: containers}},
	})
	return cluster, containers, err
}

func TestInContainers(t *testing.T) {
	ctx := t.Context()
	listener, err := net.Listen("unix", filepath.Join(t.TempDir(), "cri.sock"))
	require.NoError(t, err)
	server := grpc.NewServer()
	cri.Register(server, runtimetest.New(runtimetest.Config{}))
	ended := make(chan error, 1)
	go func() { ended <- server.Serve(listener) }()
	cluster, containers, err := inContainers(ctx, "unix://"+listener.Addr().String())
	require.NoError(t, err)
	require.NotNil(t, cluster.Kinds())
	require.NoError(t, containers.Close(ctx))
	server.Stop()
	require.NoError(t, <-ended)
}

func greet(ctx context.Context, dir string) (*store.KV, error) {
	s, err := store.Open(ctx, store.Config{Dir: dir}) // "" keeps it in memory
	if err != nil {
		return nil, err
	}
	defer s.Close()
	put, err := s.Put(ctx, store.PutRequest{Key: []byte("/greeting"), Value: []byte("hello")})
	if err != nil {
		return nil, err
	}
	w, err := s.Watch(ctx, store.WatchRequest{Key: []byte("/greeting"), Revision: put.Revision})
	if err != nil {
		return nil, err
	}
	defer w.Close()
	batch, err := w.Next(ctx)
	if err != nil {
		return nil, err
	}
	return batch.Events[0].KV, nil
}

func TestGreet(t *testing.T) {
	kv, err := greet(t.Context(), t.TempDir())
	require.NoError(t, err)
	require.Equal(t, "hello", string(kv.Value))
}
