package outages

import (
	"bytes"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

var faults = []struct {
	name   string
	run    func(*platform)
	alerts string // all that fire
}{
	{"a lost machine", loseMachine, "AgentLost DataStranded SetDown GatewayErrors GatewaySlow Problem"},
	{"routine", runRoutine, ""},
	{"a drained agent restarts", restartDrainedAgent, ""},
	{"a machine is off for 55 s", silenceMachine, "AgentLost DataStranded GatewayErrors GatewayUnserved Problem"},
	{"an agent is killed", killAgent, "AgentCrashed"},
	{"the leader exits", stopLeader, "MemberUnreachable Problem"},
	{"the leader freezes", freezeLeader, "MemberUnreachable Problem"},
	{"the leader is partitioned", isolateLeader, "MemberUnreachable Problem"},
	{"no quorum for 63 s", loseQuorum, "NoQuorum NoControllers"},
	{"a follower has a full disk", fillFollower, "StoreFull Problem"},
	{"an agent has a full disk", fillAgent, "AgentUnhealthy Problem"},
	{"a restore while a machine is off", restoreWithoutMachine, "RestoreWaits AgentLost Problem"},
	{"a gateway is cut off", silenceGateway, "GatewayDown Problem"},
	{"an HTTPS certificate expires", expireHTTPS, "GatewayCertificateExpiring Problem"},
	{"a broken template", breakTemplate, "UnitsFailing SetDegraded SetStalled PoolEmpty Problem"},
	{"a forgotten drain", drainMachine, "DataDrained SetDown SetDegraded UnitsWaiting Problem"},
}

// TestAlerts scrapes members during real faults, and has promtool evaluate the rules on the result. Without -promtool it runs only the
// first fault, which checks the values of the metrics and that the rules name no others.
func TestAlerts(t *testing.T) {
	testenv.Long(t)
	var covered []string
	for _, fault := range faults {
		covered = append(covered, strings.Fields(fault.alerts)...)
	}
	for _, rule := range findIn(t, rulesFile, `alert: Keelson\w+`) {
		require.Contains(t, covered, strings.TrimPrefix(rule, "alert: Keelson"), "no fault fires it")
	}
	selected := faults[:1]
	if *promtool != "" {
		selected = faults
		runPromtool(t, "check", "rules", rulesFile)
	}
	for _, fault := range selected {
		t.Run(fault.name, func(t *testing.T) {
			m := &monitor{targets: map[string]*controlplane.ControlPlane{}}
			synctest.Test(t, func(t *testing.T) {
				m.t = t
				fault.run(&platform{monitor: m})
			})
			if *promtool != "" {
				m.requireFired(t, strings.Fields(fault.alerts))
			}
		})
	}
}

func asPool(s *setSpec) { s.Spare = &agent.Spare{Units: intstr.FromInt32(2), Max: 5} }

// addQuietSets adds sets that are as they should be, although only the pool has a ready unit.
func (p *platform) addQuietSets() {
	p.apply("pool", asPool)
	p.apply("asleep", func(s *setSpec) { s.Template.Spec.SleepAfter = 10 * time.Second })
	p.apply("zero", func(s *setSpec) { s.Replicas = new(int32(0)) })
	p.apply("suspended", func(s *setSpec) { s.Template.Spec.Suspended = true })
	p.apply("array", func(s *setSpec) { s.Completions = new(int32(3)) })
}

func loseMachine(p *platform) {
	t := p.t
	p.startSite()
	require.Equal(t, []float64{0, 0, 0}, p.values("keelson_unit_stops_total", `cause="Completed"`))
	p.addQuietSets()
	p.serveHTTPS(p.site.Z, time.Now().AddDate(1, 0, 0))
	p.sendTraffic(p.site.Z, time.Hour)
	require.Equal(t, []float64{0, 0, 3}, p.values("keelson_unit_stops_total", `cause="Completed"`))
	require.Equal(t, []float64{0, 0, 1}, p.values("keelson_unit_stops_total", `cause="Asleep"`))
	require.Equal(t, []float64{0, 1, 1, 1, 2}, p.values("keelson_set_desired_units"))
	require.Equal(t, []float64{0, 0, 0, 1, 2}, p.values("keelson_set_available_units"))
	require.Equal(t, []float64{0, 0, 0, 0, 1}, p.values("keelson_set_sleeping_units"))
	require.Equal(t, make([]float64, 10), slices.Concat(p.values("keelson_set_down"), p.values("keelson_set_missing_units")))
	require.Equal(t, []float64{2}, p.values("keelson_set_spare_units"))
	require.Equal(t, []float64{2}, p.values("keelson_unit_resources_held"))
	require.Equal(t, []float64{3}, p.values("keelson_unit_states", `state="Running"`, `ready="true"`))

	body, err := client.For(p.client, machines).Stream(t.Context(), "", "a", agentapi.MetricsSubresource, nil)
	require.NoError(t, err)
	text, err := io.ReadAll(body)
	require.NoError(t, err)
	require.NoError(t, body.Close())
	require.Contains(t, string(text), `keelson_agent_running_units{namespace="default",resource="apps.example.com",tenant="default"} 3`)
	_, err = client.For(p.site.Z.ClientFor(plainUser), machines).Stream(t.Context(), "", "a", agentapi.MetricsSubresource, nil)
	require.ErrorContains(t, err, "forbidden")

	require.NoError(t, client.For(p.client, appSets).Delete(t.Context(), "default", "zero"))
	p.site.AddAgent(platformAgent("b")) // no unit moves while all agents are silent
	p.site.Freeze("a")
	p.watch(75 * time.Second)
	require.Empty(t, p.values("keelson_set_down", `set="zero"`))
	require.Equal(t, []float64{1}, p.values("keelson_set_down", `set="web"`))
	require.Equal(t, []float64{0, 0, 1}, p.values("keelson_agent_losses_total"))
	require.Equal(t, []float64{0, 0, 2}, p.values("keelson_unit_stops_total", `cause="AgentLost"`))
	require.Equal(t, []float64{1}, p.values("keelson_unit_states", `ready="unknown"`))
	require.Equal(t, []float64{1}, p.values("keelson_units_stranded", `reason="MachineLost"`))
	documented := findIn(t, "../../../docs/metrics.md", `keelson_(gateway|sets?|units?)_\w*[a-z]\b`)
	for _, name := range slices.Concat(findIn(t, rulesFile, `keelson_\w+`), documented) {
		require.NotEmpty(t, slices.Concat(p.values(name), p.values(name+"_count")), name)
	}
}

func runRoutine(p *platform) {
	p.startSite()
	p.addQuietSets()
	leader, others := p.roles()
	p.client = others[0].Client()
	p.sendTraffic(others[0], time.Hour)
	p.rollOut()
	p.watch(time.Minute)
	leader.Stop()
	p.site.Start(leader)
	p.targets[leader.Name] = leader.ControlPlane
	p.watch(16 * time.Minute)
}

// restartDrainedAgent is a step of the upgrade in docs/production.md, with the time for a reboot.
func restartDrainedAgent(p *platform) {
	s := &scene{t: p.t}
	a := s.startFleet(platformAgent("a"))
	p.client, p.targets["x"] = s.client(), s.plane()
	s.applySet(func(set *setSpec) { set.Template.Spec.Ports = []agent.Port{{Name: "http"}} })
	p.watch(2 * time.Minute)
	s.fleet.AddAgent(platformAgent("b"))

	s.label(agentapi.EvacuateLabel, true)
	p.watch(time.Minute)
	a.Stop()
	p.disrupt(5*time.Minute, a.Restart)
	s.label(agentapi.EvacuateLabel, false)
	p.watch(time.Minute)
}

func silenceMachine(p *platform) {
	p.startSite()
	p.sendTraffic(p.site.Z, 5*time.Second)
	p.site.Freeze("a")
	p.disrupt(55*time.Second, p.heal)
}

func silenceGateway(p *platform) {
	p.startSite()
	s := &scene{t: p.t, site: p.site, member: p.site.X}
	s.runGateway(s.gatewayConfig("edge"))
	p.site.Freeze("edge")
	p.disrupt(time.Minute, p.heal)
}

func expireHTTPS(p *platform) {
	p.startSite()
	p.serveHTTPS(p.site.Z, time.Unix(0, 0).AddDate(0, 0, 6)) // the clock of promtool starts at 0
	p.watch(time.Minute)
}

func killAgent(p *platform) {
	a := p.startSingle()
	a.Crash()
	p.disrupt(3*time.Second, a.Restart)
}

func stopLeader(p *platform) {
	p.startSite()
	leader, others := p.roles()
	p.scrapeOnly(others...)
	leader.Stop()
	p.disrupt(40*time.Second, func() { p.site.Start(leader) })
}

func freezeLeader(p *platform) {
	p.startSite()
	leader, others := p.roles()
	p.sendTraffic(others[0], time.Hour)
	p.scrapeOnly(others...)
	p.site.Freeze(leader.Name)
	p.disrupt(40*time.Second, p.heal)
}

func isolateLeader(p *platform) {
	p.startSite()
	leader, others := p.roles()
	p.sendTraffic(others[0], time.Hour)
	p.site.Isolate(leader.Name)
	p.disrupt(40*time.Second, p.heal)
}

func loseQuorum(p *platform) {
	p.startSite()
	leader, others := p.roles()
	p.sendTraffic(others[0], time.Hour)
	p.scrapeOnly(others[0])
	p.site.Freeze(leader.Name, others[1].Name)
	p.disrupt(63*time.Second, func() {
		p.heal()
		p.scrapeOnly(leader, others[0], others[1])
	})
}

func fillFollower(p *platform) {
	p.startSite()
	_, others := p.roles()
	others[0].disk.SetFull(true)
	p.disrupt(40*time.Second, func() { others[0].disk.SetFull(false) })
}

func fillAgent(p *platform) {
	p.startSite()
	p.site.AgentsFull.Store(true)
	p.disrupt(2*time.Minute, func() { p.site.AgentsFull.Store(false) })
}

// restoreWithoutMachine restores a backup from before a rollout.
func restoreWithoutMachine(p *platform) {
	t := p.t
	p.startSite()
	p.site.AddAgent(platformAgent("b"))
	p.watch(scrapeInterval)
	var backup bytes.Buffer
	require.NoError(t, p.site.X.Backup(t.Context(), &backup, controlplane.BackupOptions{}))
	p.rollOut()
	p.watch(30 * time.Second)
	p.site.Freeze("b")
	for _, m := range []*Member{p.site.X, p.site.Y, p.site.Z} {
		m.Stop()
	}
	cfg := platformConfig()
	cfg.DataDir, cfg.Listener = t.TempDir(), p.site.listen("x", p.site.X.Address)
	_, err := controlplane.Restore(t.Context(), &backup, cfg.DataDir, nil, controlplane.BackupOptions{})
	require.NoError(t, err)
	p.site.X.ControlPlane, err = controlplane.New(cfg)
	require.NoError(t, err)
	p.site.background(p.site.X.Run)
	require.NoError(t, p.site.X.Ready(t.Context()))
	p.scrapeOnly(p.site.X)
	p.watch(3 * time.Minute)
}

func breakTemplate(p *platform) {
	p.startSingle()
	p.apply("broken", func(s *setSpec) {
		asPool(s)
		s.Template.Spec.Policy = agent.Policy{Restart: agent.Always, ReportsReady: true}
	})
	p.watch(12 * time.Minute)
}

func drainMachine(p *platform) {
	p.startSingle()
	p.apply("asleep", func(s *setSpec) {
		s.Ordered, s.Template.Spec.Data.Keep, s.Template.Spec.SleepAfter = true, true, 10*time.Second
	})
	p.watch(30 * time.Second)
	_, err := client.For(p.client, machines).Mutate(p.t.Context(), "", "a", func(m *kind.Object[struct{}, struct{}]) error {
		m.Labels[agentapi.EvacuateLabel] = "true"
		return nil
	})
	require.NoError(p.t, err)
	p.apply("array", func(s *setSpec) { s.Completions = new(int32(1)) })
	p.watch(17 * time.Minute)
}
