package e2e_test

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

func TestAMemberWithoutQuorumRejectsUsersAndKeepsPods(t *testing.T) {
	testenv.Long(t)
	synctest.Test(t, func(t *testing.T) {
		local, remote := talkative(), talkative()
		cfg, listener := inMemory(keelson.Config{
			Nodes:  []keelson.NodeConfig{{Name: "local", Runtime: local}},
			Tokens: map[string]authn.User{"secret": {Name: "root", Groups: []string{authn.GroupMasters}}},
		}, "10.0.0.1:6443")
		clusters, stops := startMembers(t, func(name string) keelson.Config {
			if name == "a" {
				return cfg
			}
			return keelson.Config{Listener: memnet.Listen(map[string]string{"b": "10.0.0.3:6443", "c": "10.0.0.4:6443"}[name])}
		})
		cluster := clusters["a"]
		join := joinable(t, cluster, "remote")
		join.Dial, join.Listener = listener.DialContext, memnet.Listen("10.0.0.2:10250")
		join.Node.Runtime, join.Node.Kubelet.Address = remote, "10.0.0.2"
		defer joined(t, join)()
		for _, node := range []string{"local", "remote"} {
			applyManifest(t, cluster, "{apiVersion: v1, kind: Pod, metadata: {name: "+node+"}, spec: {nodeName: "+node+
				", containers: [{name: c, image: any}]}}")
			waitReady(t, cluster.Client(), node)
		}
		get := func(path string) *httptest.ResponseRecorder {
			w, r := httptest.NewRecorder(), httptest.NewRequestWithContext(t.Context(), http.MethodGet, path, nil)
			r.Header.Set("Authorization", "Bearer secret")
			cluster.ServeHTTP(w, r)
			return w
		}
		logs := make(chan string, 1)
		go func() { logs <- get("/api/v1/namespaces/default/pods/local/log?follow=true").Body.String() }()
		time.Sleep(time.Second)

		stops["b"]()
		stops["c"]()
		time.Sleep(20 * time.Second)
		require.Empty(t, logs)
		time.Sleep(30 * time.Second)
		require.Len(t, logs, 1)
		require.Equal(t, "hello\n", <-logs)
		require.Equal(t, http.StatusServiceUnavailable, get("/api/v1/secrets?resourceVersion=0").Code)

		time.Sleep(6 * time.Minute) // longer than the default tolerations
		for _, rt := range []*runtimetest.Runtime{local, remote} {
			containers, err := rt.ListContainers(t.Context(), nil)
			require.NoError(t, err)
			require.Len(t, containers, 1)
			require.Equal(t, "CONTAINER_RUNNING", containers[0].State.String())
		}
	})
}
