package sets_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/store"
)

// addCrashingHost adds a host on which a unit prints each text that it receives, and fails.
func (f *farm) addCrashingHost(crashes <-chan string) *agenttest.Agent {
	return f.addHostThatRuns("a", 3, func(ctx context.Context, t *agent.Task[*server]) error {
		fmt.Fprintln(t.Log, "version", t.Unit.Spec.Version)
		_ = t.UpdateStatus(ctx, func(s *server) { s.Status.Ready = true }) // fails only if the unit is stopped
		select {
		case text := <-crashes:
			fmt.Fprintln(t.Log, text)
			return errors.New("crashed")
		case <-ctx.Done():
			return ctx.Err()
		}
	})
}

func (f *farm) failedLog(query url.Values) (log agentapi.FailedLog, _ error) {
	body, err := client.For(f.Client(), sets).Stream(f.t.Context(), "default", "web", agentapi.FailedLogSubresource, query)
	if err != nil {
		return log, err
	}
	defer body.Close()
	require.NoError(f.t, json.NewDecoder(body).Decode(&log))
	return log, nil
}

func (f *farm) requireNoFailedLog() {
	f.t.Helper()
	_, err := f.failedLog(nil)
	require.True(f.t, apierrors.IsNotFound(err), "%v", err)
}

func (f *farm) storedSetLogs() int {
	db, err := f.ControlPlane().Store(f.t.Context())
	require.NoError(f.t, err)
	prefix := []byte("/keelson/agents/setlogs/")
	found, err := db.Range(f.t.Context(), store.RangeRequest{Key: prefix, End: store.PrefixEnd(prefix)})
	require.NoError(f.t, err)
	return len(found.KVs)
}

func TestAFailedLogOutlivesARollout(t *testing.T) {
	for name, policy := range map[string]agent.Policy{"the set replaces the unit": {}, "the agent restarts it": {Restart: agent.Always}} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				crashes := make(chan string)
				machine := f.addCrashingHost(crashes)
				created := newSet(setSpec{})
				created.Spec.Template.Spec.Needs.Policy = policy
				_, err := client.For(f.Client(), sets).Create(t.Context(), created)
				require.NoError(t, err)
				f.await("RolloutComplete")
				f.requireNoFailedLog()

				crashes <- "an earlier crash"
				f.Advance(time.Minute)
				crashed := f.running()[0]
				crashes <- "out of memory"
				f.Advance(time.Minute)
				f.roll("2")
				f.await("RolloutComplete")
				for _, s := range f.servers() {
					if s.Status.Ended() { // it would remain until it expires
						require.NoError(t, client.For(f.Client(), servers).Delete(t.Context(), s.Namespace, s.Name))
					}
				}
				f.Advance(time.Minute)
				require.Equal(t, map[string]int{"2": 1}, f.tally(version))
				machine.Stop()
				f.RestartControlPlane()
				f.Advance(time.Second)

				log, err := f.failedLog(nil)
				require.NoError(t, err)
				require.Equal(t, "version 1\nout of memory\n", string(log.Text))
				require.Equal(t, crashed.Name, log.Unit)
				require.Equal(t, crashed.UID, log.UID)
				log, err = f.failedLog(url.Values{"tailBytes": {"7"}})
				require.NoError(t, err)
				require.Equal(t, "memory\n", string(log.Text))
				for _, query := range []url.Values{{"follow": {"true"}}, {"after": {"1.0"}}, {"tailBytes": {"many"}}} {
					_, err = f.failedLog(query)
					require.True(t, apierrors.IsBadRequest(err), "%v: %v", query, err)
				}
				require.Equal(t, 1, f.storedSetLogs())
			})
		})
	}
}

func TestAFailedLogIsDeletedWithItsSet(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		crashes := make(chan string)
		f.addCrashingHost(crashes)
		f.create(setSpec{})
		crashes <- "out of memory"
		f.Advance(time.Minute)
		db, err := f.ControlPlane().Store(t.Context())
		require.NoError(t, err)
		saved, found, err := db.Get(t.Context(), []byte("/keelson/agents/setlogs/servers.example.com/default/web"))
		require.NoError(t, err)
		require.True(t, found)

		require.NoError(t, client.For(f.Client(), sets).Delete(t.Context(), "default", "web"))
		f.Advance(time.Minute)
		require.Zero(t, f.storedSetLogs())

		t.Log("a later set with its name does not get a log that a released member has left")
		f.create(setSpec{})
		_, err = db.Put(t.Context(), store.PutRequest{Key: saved.Key, Value: saved.Value})
		require.NoError(t, err)
		f.requireNoFailedLog()
	})
}

func TestAFailedLogExpires(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		crashes := make(chan string)
		machine := f.addCrashingHost(crashes)
		f.create(setSpec{})
		crashes <- "out of memory"
		f.Advance(time.Minute)

		machine.Stop() // which makes the week cheap
		f.StopControlPlane()
		f.Advance(7*24*time.Hour - 30*time.Minute)
		f.RestartControlPlane()
		f.Advance(time.Minute)
		_, err := f.failedLog(nil)
		require.NoError(t, err)

		f.Advance(30 * time.Minute)
		f.requireNoFailedLog()
		f.Advance(31 * time.Minute)
		require.Zero(t, f.storedSetLogs())
	})
}
