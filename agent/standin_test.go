package agent_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/gateway"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// versionHost serves the version of each unit at its port web.
func (f *farm) versionHost(name string) {
	f.host(name, withRunner(agent.Runner[*job]{Run: func(ctx context.Context, t *task) error {
		version := fmt.Sprint("v", t.Unit.Spec.Seconds)
		f.record("+" + version)
		defer f.record("-" + version)
		l, err := t.Listen("web")
		if err != nil {
			return err
		}
		server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			time.Sleep(time.Second)
			_, _ = io.WriteString(w, version)
		})}
		go func() { _ = server.Serve(l) }()
		<-ctx.Done()
		_ = server.Close()
		time.Sleep(2 * time.Second) // so that overlapping stops show in the history
		return nil
	}}))
}

// postToCrew sends a request through a new gateway.
func (f *farm) postToCrew() *httptest.ResponseRecorder {
	route := func(*http.Request) (gateway.Target, error) {
		return gateway.Target{Namespace: "default", Set: "crew", Port: "web"}, nil
	}
	g, err := gateway.New(f.cp.Client(), jobs.Kind(), route, gateway.Config{WaitTimeout: 2 * time.Second})
	require.NoError(f.t, err)
	defer func() { _ = g.Close() }()
	response := httptest.NewRecorder()
	g.ServeHTTP(response, httptest.NewRequest(http.MethodPost, "/", nil))
	return response
}

func perAgentWithData(s *agent.SetSpec[jobSpec]) {
	s.PerAgent, s.Template.Spec = true, keeping(agent.Stay, 0)
	s.Template.Spec.Needs.Ports = []agent.Port{{Name: "web"}}
}

func orderedWithData(s *agent.SetSpec[jobSpec]) {
	perAgentWithData(s)
	s.PerAgent, s.Ordered, s.Replicas = false, true, new(int32(3))
}

func toVersion(v int) func(*agent.SetSpec[jobSpec]) {
	return func(s *agent.SetSpec[jobSpec]) { s.Template.Spec.Seconds = v }
}

func TestARestoredSetWithDataKeepsServing(t *testing.T) {
	testenv.Long(t)
	for name, shape := range map[string]func(*agent.SetSpec[jobSpec]){"ordered": orderedWithData, "perAgent": perAgentWithData} {
		for applied := range 3 { // the version of the backup, that of the runs, and a new one
			t.Run(fmt.Sprint(name, "/v", applied), func(t *testing.T) {
				inFarm(t, func(t *testing.T, f *farm) {
					for _, name := range []string{"a", "b", "c"} {
						f.versionHost(name)
					}
					f.changeCrew(shape)
					restore := f.backupForData()
					f.changeCrew(toVersion(1))
					pass(timeout)
					require.Len(t, f.takeHistory(), 9)

					restore()
					pass(3 * time.Second)
					if f.changeCrew(toVersion(applied)); applied == 0 {
						f.continueOnLaterData(groupSets.Kind(), "crew")
					}
					for began := time.Now(); time.Since(began) < 3*timeout; {
						response := f.postToCrew()
						require.Equal(t, http.StatusOK, response.Code, "after %s: %s", time.Since(began), response.Body)
					}
					require.Equal(t, slices.Repeat([]string{"-v1", fmt.Sprint("+v", applied)}, 3), f.takeHistory())
					require.Empty(t, f.adminStatus().HeldRuns)
					require.Len(t, f.dataRecords(), 3, "the names that only the backup has must go")
				}, withGroupSets)
			})
		}
	}
}

func TestARestoredSetDoesNotReachATenantsRun(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		f.versionHost("a")
		f.changeCrew(perAgentWithData)
		restore := f.backupForData()
		f.changeCrew(toVersion(1))
		request := agent.ClaimRequest{Namespace: "default", Set: "crew", ID: "alice"}
		_, err := agent.Claim(t.Context(), f.cp.Client(), agent.Units[*job]{Kind: jobs, Sets: groupSets.Kind()}, request, nil)
		require.NoError(t, err)
		pass(time.Second)
		restore()
		pass(timeout / 2)
		require.Len(t, f.adminStatus().HeldRuns, 1)
		require.Equal(t, http.StatusServiceUnavailable, f.postToCrew().Code)
	}, withGroupSets)
}

func TestARestoreKeepsTheRunsOfAnUnknownSetForOneTimeout(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		f.versionHost("a")
		restore := f.backupForData()
		f.changeCrew(perAgentWithData)
		restore()
		pass(timeout * 3 / 4)
		f.expect("+v0")
		pass(timeout * 3 / 4)
		f.expect("-v0")
	}, withGroupSets)
}

func TestARestoreStopsRunsAtOnceIfTheMemberDeniesTheirReport(t *testing.T) {
	testenv.Long(t)
	deny := authz.Func(func(_ context.Context, a authz.Attributes) (authz.Decision, error) {
		return authz.Decision{Denied: a.Subresource == agentapi.RunsSubresource}, nil
	})
	inFarm(t, func(t *testing.T, f *farm) {
		f.host("a", withRunner(agent.Runner[*job]{Run: func(ctx context.Context, t *task) error {
			f.record("+" + t.Unit.Name)
			<-ctx.Done()
			f.record(fmt.Sprintf("-%s, unbound: %t", t.Unit.Name, errors.Is(context.Cause(ctx), agent.ErrUnbound)))
			return nil
		}}))
		f.submit("known", jobSpec{})
		restore := f.backupForData()
		f.deleteWithData("known")
		f.submit("unknown", jobSpec{})
		f.takeHistory()
		restore()
		pass(timeout / 2)
		f.expect("-unknown, unbound: true")
		pass(timeout)
		f.expect("+known")
	}, func(cfg *controlplane.Config) { cfg.Authorizers = []authz.Authorizer{deny} })
}
