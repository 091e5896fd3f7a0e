package clustersim_test

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/keelson-dev/keelson/agent"
)

// trigger is a planned operation or a fault of TestService. Lists of names are separated by spaces.
type trigger struct {
	name string

	// run states what must hold meanwhile, causes it, and repairs what an operator would.
	run func(*service)

	shapes        string           // of the apps; empty means any
	with, without string           // features
	alone         bool             // there is one app instead of two
	health        bool             // the sets have random numbers, all clients give up, and servedCheck applies
	traffic       bool             // see ofTraffic
	slow          bool             // its rollouts are mostly long
	members       int              // 0 means one or three
	spares        func(*unit) bool // the units that must keep running; nil means none

	remoteGateway bool // the seed must have one
	agentWatches  bool // the members can break them
}

const (
	rollingSets = "singleton replicas per-agent ordered spare"
	editable    = rollingSets + " gang unit"
	replicated  = "replicas per-agent ordered"

	variedRollout = "rollout-varied"
)

// The seeds take turns, so a short run has only the first rows.
var triggers = []trigger{
	{name: "rollout", run: (*service).rollOutGood, shapes: editable, spares: isClaimed},
	sickReplica("replica-hangs", hangs),
	badTemplate("bad-errors", failsAll),
	{name: "bad-later", run: rollOutBad(failsLater), shapes: rollingSets + " gang", health: true, spares: isClaimed},
	{name: "drain", run: (*service).drainOne, spares: isClaimed},
	{name: "member-restart", run: (*service).restartMembers, members: 3, spares: notFenced},
	{name: "member-freeze", run: loseMember("freezes", (*service).freezeMember), members: 3, spares: notFenced},
	{name: "quorum-loss", run: (*service).loseQuorum, members: 3, spares: notFenced},
	{name: "restore-data", run: (*service).restoreAfterRollout, shapes: "ordered per-agent", with: "data", without: "exclusive sleep"},
	ofHealth(trigger{
		name: "bad-machine", run: (*service).rollOutHarmful, shapes: "replicas per-agent", without: "exclusive sleep", slow: true,
	}),
	{name: "agent-restart-single", run: (*service).restartBusyAgent, shapes: "unit singleton"},
	{name: "scale", run: (*service).scaleDownAndUp, shapes: "replicas ordered"},
	ofHealth(trigger{name: "bad-in-outage", run: rollOutBadIn(forReadiness), shapes: "ordered", with: "probes", without: "sleep"}),
	ofHealth(trigger{name: "device-off", run: (*service).switchOffInRollout, shapes: "per-agent", without: "sleep min-available"}),
	ofHealth(trigger{name: "provoked-rollout", run: provoke(true)}),
	{name: "controller-hangs", run: breakController(loopHangs), spares: anyUnit},
	{name: "gateway-kill", run: (*service).killGateway, remoteGateway: true, spares: anyUnit},
	ofTraffic("traffic-streams", rollOutUseless(breaksStreams)),

	{name: "rollout-exclusive", run: (*service).rollOutGood, shapes: "singleton", with: "exclusive", without: "surge no-surge"},
	{name: "rollout-data", run: (*service).rollOutGood, shapes: "per-agent ordered", with: "data"},
	{name: "bad-at-once", run: rollOutBad(failsAtOnce), shapes: rollingSets + " gang", spares: isClaimed},
	{name: "bad-unready", run: rollOutBad(neverReady), shapes: rollingSets + " gang", with: "probes", spares: isClaimed},
	{name: "bad-asleep", run: (*service).rollOutAsleep, shapes: rollingSets, with: "probes sleep", spares: isClaimed},
	{name: "failing-device", run: (*service).rollOutPastFailure, shapes: "per-agent", with: "restart", without: "sleep min-available"},
	{name: "failing-units", run: (*service).rollOutPastFailure, shapes: "per-agent", without: "restart sleep min-available"},
	{name: "no-match", run: (*service).matchNoAgent, shapes: "per-agent", with: "data"},
	{name: "last-start", run: (*service).changeOnLastStart, shapes: "unit", spares: anyUnit},
	{name: "scale-in-use", run: (*service).scaleDownInUse, shapes: "replicas", without: "no-ports"},
	{name: "drain-all", run: (*service).drainAll, shapes: "replicas spare", with: "no-surge", without: "sleep", spares: isClaimed},
	{name: "eviction", run: (*service).evict},
	{name: "preemption", run: (*service).preempt, shapes: "unit singleton replicas", with: "cpu", without: "data min-available"},
	{name: "claims", run: (*service).claimInUse, shapes: "spare", spares: isClaimed},
	{name: "cordon", run: (*service).cordonAll, shapes: editable, spares: anyUnit},
	{name: "cordon-rollout", run: (*service).rollOutPastCordon, shapes: editable, without: "devices", spares: isClaimed},
	{name: "unit-restart", run: (*service).restartUnits, shapes: rollingSets + " unit"},
	{name: "set-restart", run: (*service).restartSets, shapes: rollingSets + " gang", without: "data", spares: isClaimed},
	{name: "set-restart-data", run: (*service).restartSets, shapes: rollingSets, with: "data", without: "surge", spares: isClaimed},
	{name: "agent-restart", run: (*service).restartBusyAgent},
	{name: "server-restart", run: (*service).restartMembers, members: 1, spares: notFenced},

	sickReplica("replica-slow", isSlow),
	sickReplica("replica-errors", failsAll),
	sickReplica("replica-flaky", failsSome),
	badTemplate("bad-hangs", hangs),
	badTemplate("bad-slow", isSlow),
	badTemplate("bad-flaky", failsSome),
	badTemplate("bad-under-load", crashesUnderLoad),
	badTemplate("bad-first-request", crashesAtRequest),
	ofHealth(trigger{name: "bad-unready-later", run: rollOutBad(turnsUnready), shapes: rollingSets, with: "probes", spares: isClaimed}),
	ofHealth(trigger{
		name: "bad-machine-few", run: (*service).rollOutHarmful, shapes: "singleton ordered spare", without: "exclusive sleep",
	}),
	ofHealth(trigger{name: variedRollout, run: (*service).rollOutGood, shapes: rollingSets, spares: isClaimed}),
	ofHealth(trigger{name: "machine-off", run: (*service).switchOffInRollout, shapes: "replicas ordered", without: "sleep min-available"}),
	ofHealth(trigger{name: "provoked", run: provoke(false), spares: anyUnit}),
	ofHealth(trigger{name: "outage", run: outageOf(forReadiness), with: "probes", without: "sleep", spares: anyUnit}),
	ofHealth(trigger{name: "rollout-in-outage", run: rollOutGoodIn(forReadiness), with: "probes", without: "sleep"}),
	ofHealth(trigger{
		name: "bad-in-outage-unordered", run: rollOutBadIn(forReadiness), shapes: "replicas per-agent", with: "probes", without: "sleep",
	}),
	ofHealth(trigger{name: "errors", run: outageOf(forRequests), spares: anyUnit}),
	ofHealth(trigger{name: "rollout-in-errors", run: rollOutGoodIn(forRequests)}),
	ofHealth(trigger{name: "bad-in-errors", run: rollOutBadIn(forRequests)}),
	ofHealth(trigger{name: "bad-again", run: (*service).applyWorseAgain}),
	{
		name: "bad-deleted", run: loseUnitsBesideBad((*service).deleteUnits), shapes: rollingSets, with: "probes", without: "sleep data",
		alone: true,
	},
	{
		name: "bad-scaled", run: loseUnitsBesideBad((*service).scaleToZeroAndBack), shapes: "singleton replicas ordered", with: "probes",
		without: "sleep", alone: true,
	},

	ofTraffic("traffic-errors", rollOutUseless(failsAll)),
	ofTraffic("traffic-hangs", rollOutUseless(hangs)),
	ofTraffic("traffic-batches", (*service).rollOutBetweenBatches),
	ofTraffic("traffic-cold", (*service).rollOutCold),
	ofTraffic("traffic-polls", (*service).rollOutAmongPolls),

	{name: "unit-crash", run: (*service).crashUnits, shapes: rollingSets + " unit", with: "restart"},
	{name: "machine-loss", run: (*service).losePower},
	{name: "gang-loss", run: (*service).loseHalfOfGang, shapes: "gang"},
	{name: "member-kill", run: loseMember("is killed", (*service).killMember), members: 3, spares: notFenced},
	{name: "member-cut", run: loseMember("is cut off from the others", (*service).cutMember), members: 3, spares: notFenced},
	{name: "restore", run: (*service).restoreUnchanged, spares: unchangedByRestore},
	{name: "restore-rollout", run: (*service).restoreAfterRollout, shapes: rollingSets},
	{name: "restore-claim", run: (*service).restoreAfterClaim, shapes: "spare", with: "data", without: "no-ports"},
	{name: "random-faults", run: (*service).rollOutThroughFaults, shapes: editable, members: 3},

	{
		name: "new-need", run: (*service).upgradeMembers, shapes: editable, without: "no-ports", members: 3,
		spares: notFenced,
	},

	{name: "controller-fails", run: breakController(loopFails), spares: anyUnit},
	{name: "source-fails", run: breakSource(loopFails), spares: anyUnit},
	{name: "source-hangs", run: breakSource(loopHangs), spares: anyUnit},
	{name: "agent-watch-fails", run: breakAgentWatch(loopFails), shapes: editable, agentWatches: true},
	{name: "agent-watch-hangs", run: breakAgentWatch(loopHangs), shapes: editable, agentWatches: true},
	{name: "gateway-freeze", run: (*service).freezeGateway, remoteGateway: true, spares: anyUnit},
}

// ofHealth completes a trigger whose fault leaves things alive. Its only app has ports, and by default several units.
func ofHealth(t trigger) trigger {
	t.health, t.alone = true, true
	t.shapes, t.without = cmp.Or(t.shapes, replicated), t.without+" no-ports"
	return t
}

func sickReplica(name string, f flaw) trigger {
	return ofHealth(trigger{name: name, run: sickenReplica(f), spares: anyUnit})
}

func badTemplate(name string, f flaw) trigger {
	return ofHealth(trigger{name: name, run: rollOutBad(f)})
}

func anyUnit(*unit) bool { return true }

// notFenced reports whether a unit keeps running without a control plane.
func notFenced(u *unit) bool { return u.Spec.Needs.Policy.OnLost != agent.Exclusive }

// unchangedByRestore reports whether a unit has the binding of the backup, and may keep it. Idle units of a pool may be replaced.
func unchangedByRestore(u *unit) bool {
	return notFenced(u) && u.Spec.Needs.SleepAfter == 0 && (u.Spec.Program.App != "daemon-spare" || isClaimed(u))
}

func triggerNames() (names []string) {
	for _, t := range triggers {
		names = append(names, t.name)
	}
	return names
}

func (t trigger) shapeNames() []string {
	return strings.Fields(cmp.Or(t.shapes, strings.Join(namesOf(shapes), " ")))
}

// accepts reports whether the trigger applies to an app with a shape and features.
func (t trigger) accepts(names []string) bool {
	excluded := slices.ContainsFunc(names, func(name string) bool { return hasWord(t.without, name) })
	return slices.Contains(t.shapeNames(), names[0]) && !excluded && compatible(slices.Concat(names, strings.Fields(t.with))...)
}

// drawApps returns one app, or two of different shapes.
func (t trigger) drawApps(r *rand.Rand) []*app {
	names := t.shapeNames()
	r.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	draw := func(shape string) *app { return newApp(drawFeatures(r, strings.Fields(shape+" "+t.with), t.without)) }
	first := draw(names[0])
	switch {
	case t.alone || len(names) == 1:
		return []*app{first}
	case first.has("container"):
		t.with += " container"
	default:
		t.without += " container"
	}
	return []*app{first, draw(names[1])}
}
