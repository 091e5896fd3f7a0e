package problems

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
)

func TestReplacements(t *testing.T) {
	type unit = kind.Object[struct{}, agent.UnitStatus]
	failed := func(template, claim string, age time.Duration) kind.Instance {
		u := &unit{Status: agent.UnitStatus{Phase: agent.Failed, Reason: unitstate.ReasonError, EndedAt: ago(age)}}
		u.Labels = map[string]string{agentapi.RevisionLabel: template, agentapi.ClaimLabel: claim}
		return u
	}
	third := func(age time.Duration) kind.Instance {
		u := &unit{}
		u.Labels, u.Annotations = map[string]string{agentapi.RevisionLabel: "new"}, map[string]string{agentapi.FailuresAnnotation: "2"}
		u.CreationTimestamp = *ago(age)
		return u
	}
	recent := failed("new", "", time.Minute)

	for name, c := range map[string]struct {
		replicas int32
		units    []kind.Instance
		want     string
	}{
		"once":              {replicas: 1, units: []kind.Instance{recent}, want: "CrashLoop remains"},
		"twice":             {replicas: 1, units: []kind.Instance{recent, recent}, want: CrashLoop},
		"once for each":     {replicas: 2, units: []kind.Instance{recent, recent}, want: "CrashLoop remains"},
		"all that are kept": {replicas: 50, units: []kind.Instance{recent, recent, recent}, want: CrashLoop},
		"far apart":         {replicas: 1, units: []kind.Instance{recent, failed("new", "", time.Hour)}, want: "CrashLoop remains"},
		"in a row":          {replicas: 3, units: []kind.Instance{third(time.Second)}, want: CrashLoop},
		"in a row long ago": {replicas: 3, units: []kind.Instance{third(time.Hour)}},
		"corrected":         {replicas: 1, units: []kind.Instance{failed("old", "", 0), failed("old", "", 0)}},
		"claimed":           {replicas: 1, units: []kind.Instance{failed("new", "a", 0), failed("new", "b", 0)}},
		"scaled to zero":    {units: []kind.Instance{recent, recent}},
	} {
		set := &anySet{}
		set.Status.DesiredReplicas = c.replicas
		set.Status.History = []agent.Revision[json.RawMessage]{{Hash: "new", LastFailureAt: ago(time.Minute)}}
		units, status := func() []kind.Instance { return c.units }, func(u any) *agent.UnitStatus { return &u.(*unit).Status }
		require.Equal(t, c.want, verdict(judgeReplacements(cluster, set, units, status, now)), name)
	}
}
