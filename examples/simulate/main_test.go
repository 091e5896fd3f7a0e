package main

import (
	"encoding/xml"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

const small = `duration: 3h
manifests: [web.yaml]
nodes: {count: 4, zones: [a, b], cpu: 4, memory: 8Gi}
pull: 20s
start: 20s
events:
- {at: 20m, die: 1}
- {at: 25m, join: 2}
- {at: 40m, rollout: {deployment: default/web, image: "web:2"}}
- {at: 1h, outage: {zone: b, for: 90m}}
`

const web = `apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 12
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: web, image: "web:1", resources: {requests: {cpu: "1"}}}]}
`

func write(t *testing.T, scenario string) string {
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "web.yaml"), []byte(web), 0o600))
	file := filepath.Join(dir, "scenario.yaml")
	require.NoError(t, os.WriteFile(file, []byte(scenario), 0o600))
	return file
}

func sampleAt(t *testing.T, samples []sample, at time.Duration) sample {
	i := slices.IndexFunc(samples, func(s sample) bool { return s.at == at })
	require.GreaterOrEqual(t, i, 0, "there is no sample at %v", at)
	return samples[i]
}

func TestSeed(t *testing.T) {
	s, err := read(write(t, small))
	require.NoError(t, err)
	play := func(seed uint64) (text string) {
		s.seed = seed
		synctest.Test(t, func(t *testing.T) {
			samples, tally, err := s.play(t.Context(), func(sample) {})
			require.NoError(t, err)
			text = summary(s, samples, tally, 0) + string(draw(s, samples))
		})
		return text
	}
	first := play(1)
	for range 3 {
		require.Equal(t, first, play(1))
	}
	require.NotEqual(t, first, play(2))
}

func TestScenarioAsSaved(t *testing.T) {
	for text, want := range map[string]string{
		small + "- {at: 2h, join: 1.5}\n":    `:11: "1.5" is not a whole number`,
		small + "---\n- {at: 2h, join: 1}\n": ":11: a second document begins here",
		small + "- {at: “2h”, join: 1}\n":    ":11: “2h” has typographic quotes",
		small + "- {join: 1}\n":              ":11: the event has no at",
		small + "- at: 2h\n\tjoin: 1\n":      "tab character",
	} {
		_, err := read(write(t, text))
		require.ErrorContains(t, err, want)
	}
	elsewhere := filepath.Join(t.TempDir(), "other.yaml")
	require.NoError(t, os.WriteFile(elsewhere, []byte("other"), 0o600))
	s, err := read(write(t, strings.Replace(small, "web.yaml", strconv.Quote(elsewhere), 1)))
	require.NoError(t, err)
	manifests, err := s.manifests()
	require.NoError(t, err)
	require.Equal(t, [][]byte{[]byte("other")}, manifests)
}

func TestPlay(t *testing.T) {
	s, err := read(write(t, small))
	require.NoError(t, err)
	var samples []sample
	var tally *tally
	synctest.Test(t, func(t *testing.T) { samples, tally, err = s.play(t.Context(), func(sample) {}) })
	require.NoError(t, err)
	at := func(d time.Duration) sample { return sampleAt(t, samples, d) }
	require.Equal(t, 12, at(15 * time.Minute).pods[ready])
	require.Equal(t, 12, at(35 * time.Minute).pods[ready], "what was on the dead node is elsewhere")
	require.Equal(t, 12, at(55 * time.Minute).pods[ready])
	require.Positive(t, at(100 * time.Minute).nodes[4], "zone b is out")
	require.Zero(t, at(170 * time.Minute).nodes[4])
	require.Equal(t, 12, at(3 * time.Hour).pods[ready])
	require.GreaterOrEqual(t, tally.made, 24, "the rollout has replaced all of them")
	require.Contains(t, summary(s, samples, tally, time.Second), "3h0m0s passed in 1s")

	picture := string(draw(s, samples))
	for _, text := range []string{"00:20 1 nodes die", "01:00 zone b is out", "02:30 zone b is back", "Scheduling queue"} {
		require.Contains(t, picture, text)
	}
	for d := xml.NewDecoder(strings.NewReader(picture)); ; {
		if _, err := d.Token(); errors.Is(err, io.EOF) {
			break
		} else {
			require.NoError(t, err)
		}
	}
}

// TestShortOutage checks that a small cluster notices an outage after 40 seconds, as a real one does, and that the picture shows it however
// short it is.
func TestShortOutage(t *testing.T) {
	s, err := read(write(t, `duration: 17m
manifests: [web.yaml]
nodes: {count: 4, zones: [a, b], cpu: 4, memory: 8Gi}
events:
- {at: 6m, outage: {zone: b, for: 35s}}
- {at: 11m, outage: {zone: b, for: 45s}}
- {at: 16m, die: 4}
`))
	require.NoError(t, err)
	var samples []sample
	synctest.Test(t, func(t *testing.T) { samples, _, err = s.play(t.Context(), func(sample) {}) })
	require.NoError(t, err)
	require.Zero(t, sampleAt(t, samples, 6*time.Minute+35*time.Second).nodes[4])
	require.Equal(t, 2, sampleAt(t, samples, 11*time.Minute+45*time.Second).nodes[4])
	require.Equal(t, [5]int{0, 0, 0, 4, 0}, sampleAt(t, samples, 15*time.Minute).nodes)
	require.Equal(t, [5]int{}, sampleAt(t, samples, 17*time.Minute).nodes, "what happens in the last minutes shows")

	require.Equal(t, 20*time.Second, checkup(50))
	require.Equal(t, 400*time.Second, checkup(1000))
}

// TestNeverPlaced checks that pods that fit nowhere are reported, with the reason.
func TestNeverPlaced(t *testing.T) {
	s, err := read(write(t, "duration: 5m\nmanifests: [web.yaml]\nnodes: {count: 2, cpu: 500m, memory: 8Gi}\n"))
	require.NoError(t, err)
	var samples []sample
	var tally *tally
	synctest.Test(t, func(t *testing.T) { samples, tally, err = s.play(t.Context(), func(sample) {}) })
	require.NoError(t, err)
	text := summary(s, samples, tally, time.Second)
	require.Contains(t, text, "12 pods were created, and none became ready.\n")
	require.Contains(t, text, "12 were never scheduled, for example: 0/2 nodes are available: 2 Insufficient cpu")
}

func TestWritable(t *testing.T) {
	dir := t.TempDir()
	require.ErrorIs(t, writable(filepath.Join(dir, "none", "day.svg")), fs.ErrNotExist)
	file := filepath.Join(dir, "day.svg")
	require.NoError(t, writable(file))
	require.NoFileExists(t, file)
	require.NoError(t, os.WriteFile(file, []byte("old"), 0o600))
	require.NoError(t, writable(file))
	old, err := os.ReadFile(file)
	require.NoError(t, err)
	require.Equal(t, "old", string(old))
}

// TestOutageAfterAnother checks that the end of the first outage does not end the second.
func TestOutageAfterAnother(t *testing.T) {
	s, err := read(write(t, strings.Replace(small, "{at: 20m, die: 1}", "{at: 150m, outage: {zone: b, for: 20m}}", 1)))
	require.NoError(t, err)
	var titles []string
	for i := range s.Events {
		if s.Events[i].Outage != nil {
			titles = append(titles, s.Events[i].title())
		}
	}
	require.Equal(t, []string{"zone b is out", "zone b is back", "zone b is out", "zone b is back"}, titles)
}

// TestTeams checks that each team has a namespace with the manifest's objects, except those that name another namespace.
func TestTeams(t *testing.T) {
	deployment := strings.ReplaceAll(web, "replicas: 12", "replicas: 3") + "\n---\n" +
		strings.NewReplacer("replicas: 12", "replicas: 1", "{name: web}", "{name: shared, namespace: kube-system}").Replace(web)
	file := write(t, "duration: 10m\nteams: {count: 2, manifest: api.yaml}\nnodes: {count: 2, cpu: 4, memory: 8Gi}\n")
	require.NoError(t, os.WriteFile(filepath.Join(filepath.Dir(file), "api.yaml"), []byte(deployment), 0o600))
	s, err := read(file)
	require.NoError(t, err)
	var tally *tally
	synctest.Test(t, func(t *testing.T) { _, tally, err = s.play(t.Context(), func(sample) {}) })
	require.NoError(t, err)
	require.Equal(t, map[string]int{"team-001/web": 3, "team-002/web": 3, "kube-system/shared": 1}, tally.readyOf)
}

// TestBadScenarios checks that an error names the position and the expected value.
func TestBadScenarios(t *testing.T) {
	for _, tt := range []struct{ old, new, want string }{
		{"pull:", "pulls:", `:4: there is no field "pulls": want one of duration, manifests, teams, nodes, pull, start, events`},
		{"die: 1", "dies: 1", `:7: there is no field "dies": want one of at, join, die, outage, traffic, rollout`},
		{"die: 1", "die: 1, join: 1", `:7: an event has at and one of join, die, outage, traffic and rollout; this one has ["die" "join"]`},
		{"{at: 20m, die: 1}", "die", `:7: got "die", want a mapping with these fields: at, join, die, outage, traffic, rollout`},
		{"die: 1", "die: -1", `:7: die is -1: want how many nodes, 1 or more`},
		{"die: 1", "die: 9", `:7: die is 9, and there are 4 nodes at 20m0s: want no more than these`},
		{"at: 20m", "at: 20", `:7: "20" is no time: want one such as 90m or 1h30m`},
		{"at: 20m", "at: 20h", `:7: the event is at 20h0m0s, and the scenario ends at 3h0m0s`},
		{"cpu: 4", "cpu: four", `:3: "four" is no amount: want one such as 32, 500m or 64Gi`},
		{"cpu: 4, ", "", `:3: nodes has no cpu or no memory: want what each node has, such as cpu: 32 and memory: 128Gi`},
		{"zone: b", "zone: c", `:10: there is no zone "c": want one of a, b`},
		{"default/web", "web", `:9: deployment is "web": want namespace/name`},
		{"count: 4", "count: 0", `:3: nodes.count is 0: want how many nodes there are at first`},
		{"nodes:", "teams: {count: 3}\nnodes:",
			`:3: teams.count is 3 and teams.manifest is "": want both the number of teams and the manifest for each`},
		{small, "", `:1: the scenario is empty: want duration, manifests, nodes and events`},
	} {
		file := write(t, strings.Replace(small, tt.old, tt.new, 1))
		_, err := read(file)
		require.EqualError(t, err, file+tt.want)
	}
	s, err := read(write(t, strings.Replace(small, "web.yaml", "other.yaml", 1)))
	require.NoError(t, err)
	_, err = s.manifests()
	require.ErrorContains(t, err, "other.yaml")

	for _, event := range []string{`rollout: {deployment: default/api, image: "web:2"}`, "traffic: {deployment: default/api, cpu: 2}"} {
		file := write(t, "duration: 3h\nmanifests: [web.yaml]\nnodes: {count: 1, cpu: 4, memory: 8Gi}\nevents:\n- {at: 2h, "+event+"}\n")
		s, err := read(file)
		require.NoError(t, err)
		synctest.Test(t, func(t *testing.T) {
			_, _, err = s.play(t.Context(), func(sample) { require.Fail(t, "it began") })
		})
		require.ErrorContains(t, err, file+":5: ")
		require.ErrorContains(t, err, `deployments.apps "api" not found`)
	}
}
