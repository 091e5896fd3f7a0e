package problems

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/store"
)

type host = kind.Object[struct{}, struct{}]

var hosts = kind.Must(kind.Define[struct{}, struct{}]("example.com/v1", "Host")).ClusterScoped()

// TestALargeFleetCostsNothingAtRest has a third of its agents offline, since problems that last must not cost anything either.
func TestALargeFleetCostsNothingAtRest(t *testing.T) {
	const total, offline = 15_000, 5_000
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		st, err := store.Open(ctx, store.Config{})
		require.NoError(t, err)
		defer st.Close()
		server, err := apiserver.New(st, apiserver.Config{Kinds: []*kind.Kind{hosts.Kind(), kind.Lease.Kind(), kind.Event.Kind()}})
		require.NoError(t, err)
		running := rungroup.New(ctx)
		defer func() { require.NoError(t, running.Stop()) }()
		running.Go("server", server.Run)
		require.NoError(t, server.Ready(ctx))
		c := server.Client(authn.System("admin"))
		for i := range total {
			h := hosts.New()
			h.Name, h.Labels = fmt.Sprint("host-", i), map[string]string{agentapi.ReadyLabel: fmt.Sprint(i >= offline)}
			_, err := client.For(c, hosts).Create(ctx, h)
			require.NoError(t, err)
		}

		m, err := controller.NewManager(c, controller.ManagerConfig{})
		require.NoError(t, err)
		core, logs := observer.New(zap.InfoLevel)
		lease := kind.Lease.New()
		lease.Namespace, lease.Name = "kube-system", "keelson"
		kinds := Kinds{Machines: []*kind.Kind{hosts.Kind()}}
		k, err := NewKeeper(m, Config{
			Kinds: kinds, Facts: func(context.Context) Facts { return Facts{} }, Store: st, Logger: zap.New(core),
			Target: func(adminapi.ProblemObject) kind.Instance { return lease },
		})
		require.NoError(t, err)
		var judged atomic.Int64
		for s := range k.informers {
			judge := s.judge
			s.judge = func(obj kind.Instance, now time.Time) []finding {
				judged.Add(1)
				return judge(obj, now)
			}
		}
		running.Go("manager", m.Run)
		time.Sleep(2 * time.Minute)

		list, err := k.List(ctx, Query{})
		require.NoError(t, err)
		require.Len(t, list.Current, maxListed)
		require.Equal(t, adminapi.ProblemCount{Failures: offline}, list.Count())
		require.Len(t, Survey(ctx, c, kinds, Facts{}), offline)
		require.Equal(t, announceBurst+1, logs.Len())
		require.EqualValues(t, offline-announceBurst, logs.All()[announceBurst].ContextMap()["begun"])
		require.LessOrEqual(t, st.Position().Revision, int64(total+announceBurst+5))

		judged.Store(0)
		revision := st.Position().Revision
		time.Sleep(30 * time.Minute)
		require.Zero(t, judged.Load())
		require.Equal(t, revision, st.Position().Revision)

		_, err = client.For(c, hosts).Mutate(ctx, "", "host-7", func(h *host) error {
			h.Labels[agentapi.ReadyLabel] = "true"
			return nil
		})
		require.NoError(t, err)
		list, err = k.List(ctx, Query{Refresh: true})
		require.NoError(t, err)
		require.Len(t, list.Current, offline-1)
		require.Len(t, list.Ended, 1)
		require.EqualValues(t, 1, judged.Load())
	})
}

func TestAFlappingProblemDisplacesNoOtherAndFloodsNothing(t *testing.T) {
	core, logs := observer.New(zap.InfoLevel)
	events, now := 0, time.Now()
	a := announcer{
		log: zap.New(core), event: func(kind.Instance, string, string, string, ...any) { events++ },
		target: func(adminapi.ProblemObject) kind.Instance { return nil }, budgets: map[string]*budget{}, paid: map[key]bool{},
	}
	l := newLedger(history{}, now)
	round := func(findings ...finding) {
		now = now.Add(roundInterval)
		l.record(ref{}, findings, now)
		l.advance(now)
		a.announce(l.changes, now)
		l.changes = nil
	}
	object := func(name string) adminapi.ProblemObject { return ObjectOf(hosts.Kind(), "", name) }
	round(found(MachineNotReady, object("once"), ""), found(DiskFull, cluster, ""))
	const minutes = 600
	for range minutes * time.Minute / (2 * roundInterval) {
		round(found(MachineNotReady, object("flapping"), ""))
		round()
	}
	require.LessOrEqual(t, events, 2*announceBurst+3*minutes+5)
	require.Equal(t, events, logs.Len())
	require.Empty(t, a.paid)
	require.Len(t, l.recent(now), maxRepetitions+2)

	var fleet []finding
	for i := range 1000 {
		fleet = append(fleet, found(MachineNotReady, object(fmt.Sprint(i)), ""))
	}
	round(fleet...)
	require.Len(t, l.history(now).Current, maxPerCause)
	round()
	require.Len(t, l.recent(now), maxPerCause+1)
	require.Empty(t, l.recent(now.Add(historyTime+time.Second)))
}

func TestAnInheritedProblemEndsUnlessItIsFoundAgain(t *testing.T) {
	start := time.Now()
	stays, goes := found(DiskFull, cluster, ""), found(StorageFull, cluster, "")
	first := newLedger(history{}, start)
	first.record(ref{}, []finding{stays, goes}, start)
	first.advance(start)

	change := start.Add(time.Hour)
	second := newLedger(first.history(change), change)
	second.record(ref{}, []finding{stays.after(settleTime)}, change)
	second.advance(change)
	require.Empty(t, second.changes)
	require.Equal(t, start, second.current()[0].Since)
	third := newLedger(second.history(change), change.Add(time.Minute))
	ended := slices.DeleteFunc(third.recent(change), func(p adminapi.Problem) bool { return p.Cause != goes.Cause })
	require.Equal(t, change, ended[0].Ended, "a further change of leader must not prolong it")
	second.advance(change.Add(resumeTime))
	goes.Since, goes.Ended = start, change
	require.Equal(t, []adminapi.Problem{goes.Problem}, problemsOf(second.changes))
	require.Equal(t, []adminapi.Problem{goes.Problem}, second.recent(change))
}

func TestARestartDoesNotCureAHungReconcile(t *testing.T) {
	start := time.Now()
	hung := found(ReconcileHung, ObjectOf(hosts.Kind(), "", "a"), "it hangs")
	first := newLedger(history{}, start)
	first.record(ref{}, []finding{hung}, start)
	first.advance(start)

	for _, recurs := range []bool{true, false} {
		l := newLedger(first.history(start), start)
		l.advance(start.Add(resumeTime - time.Second))
		require.Len(t, l.current(), 1)
		require.Zero(t, l.current()[0].Ended)
		require.Equal(t, 1, l.counts[classOf(ReconcileHung)])
		require.Empty(t, l.recent(start))

		current := 0
		if recurs {
			l.record(ref{}, []finding{hung}, start)
			current = 1
		}
		l.advance(start.Add(resumeTime))
		require.Len(t, l.current(), current)
		require.Equal(t, current, l.counts[classOf(ReconcileHung)])
		require.Len(t, l.recent(start), 1-current)
	}
}

func TestTenantsDisplaceNeitherAnOutageNorEachOther(t *testing.T) {
	now := time.Now()
	l, outage := newLedger(history{}, now), Outage{Since: now.Add(-time.Minute), Ended: now}
	l.recordOutage("a", outage)
	passes := func(findings ...finding) {
		for _, each := range [][]finding{findings, nil} {
			now = now.Add(roundInterval)
			l.record(ref{}, each, now)
			l.advance(now)
		}
	}
	flood := func(namespace string) {
		for _, cause := range []string{StartFailing, SetNotReady, SetUnavailable, ObjectUnhealthy, ReconcileFailing} {
			for i := range maxPerCause {
				passes(found(cause, adminapi.ProblemObject{Resource: "apps", Namespace: namespace, Name: fmt.Sprint(i)}, ""))
			}
		}
	}
	has := func(cause string) bool {
		return slices.ContainsFunc(l.recent(now), func(p adminapi.Problem) bool { return p.Cause == cause })
	}
	passes(found(CrashLoop, adminapi.ProblemObject{Resource: "apps", Namespace: "quiet", Name: "a"}, ""))
	flood("noisy")
	require.True(t, has(CrashLoop))
	for i := range 10 {
		flood(fmt.Sprint("tenant-", i))
	}
	require.True(t, has(NoQuorum))

	l.ended, l.changes = nil, nil
	l.recordOutage("a", outage)
	require.Empty(t, l.changes, "the member still reports the outage")
}
