package sets_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

func TestInvalidSets(t *testing.T) {
	needsVersion := func(obj, _ kind.Instance) field.ErrorList {
		if obj.(*server).Spec.Version == "" {
			return field.ErrorList{field.Required(field.NewPath("spec", "version"), "")}
		}
		return nil
	}
	inFarm(t, func(t *testing.T, f *farm) {
		for want, change := range map[string]func(*set){
			"spec.replicas: Invalid":         func(s *set) { s.Spec.Replicas = new(int32(-1)) },
			"spec.replicas: Forbidden":       func(s *set) { s.Spec.Replicas, s.Spec.PerAgent = new(int32(1)), true },
			"must be at most 100000":         func(s *set) { s.Spec.Replicas = new(int32(100_001)) },
			"write 10 without quotes":        func(s *set) { s.Spec.MaxUnavailable = new(intstr.FromString("10")) },
			"spec.maxSurge: Invalid":         func(s *set) { s.Spec.MaxSurge = amount("many") },
			"spec.minAvailable: Invalid":     func(s *set) { s.Spec.MinAvailable = amount("101%") },
			"only if maxSurge is above 0":    func(s *set) { s.Spec.MaxSurge, s.Spec.MaxUnavailable = amount("0%"), amount("0") },
			"with perAgent, must be 0":       func(s *set) { s.Spec = setSpec{PerAgent: true, MaxSurge: amount("1"), MaxUnavailable: amount("1")} },
			"greater than minReadySeconds":   func(s *set) { s.Spec.MinReadySeconds = 600 },
			"metadata.name: Too long":        func(s *set) { s.Name = strings.Repeat("a", 64) },
			"spec.template: Too long":        func(s *set) { s.Spec.Template.Spec.Version = strings.Repeat("a", 200<<10) },
			"spec.template.metadata.labels":  func(s *set) { s.Spec.Template.Metadata.Labels = map[string]string{"a b": ""} },
			"the set itself sets":            func(s *set) { s.Spec.Template.Metadata.Labels = map[string]string{agent.SetLabel: "a"} },
			"spec.template.spec.version":     func(s *set) { s.Spec.Template.Spec.Version = "" },
			"want Move, Stay or Exclusive":   func(s *set) { s.Spec.Template.Spec.Needs.Policy.OnLost = "Panic" },
			"its units would be canceled at": func(s *set) { s.Spec.Template.Spec.Needs.Canceled = true },
		} {
			s := newSet(setSpec{})
			change(s)
			_, err := client.For(f.Client(), sets).Create(t.Context(), s)
			require.True(t, apierrors.IsInvalid(err), "%s: %v", want, err)
			require.ErrorContains(t, err, want)
		}
	}, func(cfg *controlplane.Config) {
		cfg.Kinds[1] = servers.Kind().With(kind.Strategy{Validate: needsVersion})
	})
}

func TestInvalidDeclarations(t *testing.T) {
	_, err := agent.DefineSet[hostSpec](servers.Kind(), "Fleet")
	require.ErrorContains(t, err, "has the type sets_test.serverSpec, not sets_test.hostSpec")

	others := kind.Must(agent.DefineSet[hostSpec](hosts.Kind(), "Other")).Kind()
	for want, c := range map[string]struct{ listed, declared *kind.Kind }{
		"name it in the field Sets":   {sets.Kind(), nil},
		"is not in Config.Kinds":      {others, sets.Kind()},
		"is not from agent.DefineSet": {sets.Kind(), hosts.Kind()},
		"but the Spec of servers":     {others, others},
		"must both be namespaced":     {sets.ClusterScoped().Kind(), sets.ClusterScoped().Kind()},
	} {
		cfg := config()
		cfg.Listen, cfg.Kinds[2] = "127.0.0.1:0", c.listed
		cfg.Agents[0].Runs[0] = agent.Units[*server]{Kind: servers, Sets: c.declared}
		_, err := controlplane.New(cfg)
		require.ErrorContains(t, err, want)
	}
}

func TestHistoryIsBounded(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHost("a", 2)
		f.create(setSpec{RevisionHistoryLimit: new(int32(2))})
		f.change(func(s *setSpec) { s.Paused = true })
		numbers := func(versions ...string) (out []int64) {
			for _, v := range versions {
				f.roll(v)
				f.await("Paused")
			}
			for _, r := range f.await("Paused").Status.History {
				out = append(out, r.Number)
			}
			return out
		}
		require.Equal(t, []int64{1, 3, 4, 5}, numbers("2", "3", "4", "5"), "the stable revision stays")
		f.change(func(s *setSpec) { s.RevisionHistoryLimit = new(int32(100)) })
		large := strings.Repeat("a", 120<<10)
		require.Equal(t, []int64{1, 7, 8, 9, 10}, numbers(large+"6", large+"7", large+"8", large+"9", large+"10"))
	})
}

func TestCeilingOfReplicas(t *testing.T) {
	validate := declare(t, func() {}).Strategy().Validate
	sized := func(n int32) *set { return newSet(setSpec{Replicas: &n}) }
	require.Empty(t, validate(sized(100_000), nil))
	require.Empty(t, validate(sized(300_000), sized(300_000)))
	require.Empty(t, validate(sized(200_000), sized(300_000)))
	require.NotEmpty(t, validate(sized(300_001), sized(300_000)))
	inFarm(t, func(t *testing.T, f *farm) {
		f.submit(setSpec{})
		require.ErrorContains(t, client.For(f.Client(), sets).Scale(t.Context(), "default", "web", 2e9), "must be at most 100000")
	})
}
