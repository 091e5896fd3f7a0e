package clustersim_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

const (
	oldCodeRuns = "an earlier version runs on later data without an order"
	jobRepeated = "a restore repeats a job whose agent has its result"
	wentBack    = "earlier version ran on later data by an order"
)

// restoreHistory holds what the checks of a restore need in addition to the unitHistory, whose mutex guards it.
type restoreHistory struct {
	backedUp  map[int64]map[types.UID]int // by the era of a backup: the least version that it can have of each unit and set
	continued int64                       // the latest era in which the operator has ordered everything to go back
}

// manifestOf returns the object whose spec decides a unit's version.
func manifestOf(u *unit) types.UID {
	if owner := controller.OwnerOf(u); owner != nil {
		return owner.UID
	}
	return u.UID
}

// noteVersions is called just before a backup. Versions only rise, so a greater one is in the backup or was ordered after its restore.
func (f *fleet) noteVersions(ctx context.Context) error {
	units, unitsErr := listUnits(ctx, f.client())
	sets, setsErr := client.For(f.client(), unitSets).List(ctx)
	versions := map[types.UID]int{}
	for _, u := range units {
		versions[u.UID] = u.Spec.Version
	}
	for _, set := range sets.Items {
		versions[set.UID] = set.Spec.Template.Spec.Version
	}

	f.history.mu.Lock()
	defer f.history.mu.Unlock()
	if f.restored.backedUp == nil {
		f.restored.backedUp = map[int64]map[types.UID]int{}
	}
	f.restored.backedUp[f.history.era] = versions
	return errors.Join(unitsErr, setsErr)
}

// checkAfterRestore checks a start before the history records it.
func (f *fleet) checkAfterRestore(r *unitRun, dataDir string) {
	if r.process.crashed.Load() {
		return
	}
	f.history.mu.Lock()
	defer f.history.mu.Unlock()
	if dataDir != "" && f.homes == nil { // which have one version, and check every file
		f.checkVersion(r.unit, filepath.Join(dataDir, "version"))
	}
	f.checkNotRepeated(r)
}

// checkVersion compares a unit with the version that has last written its data, and takes that one's place in a file.
func (f *fleet) checkVersion(u *unit, path string) {
	var written int
	var era int64
	text, _ := os.ReadFile(path) // it need not exist
	if _, err := fmt.Sscan(string(text), &written, &era); err == nil && written == u.Spec.Version {
		return
	}
	restored, known := f.restored.backedUp[era][manifestOf(u)]
	goesBack := known && era < f.history.era && u.Spec.Version <= restored && restored < written
	if goesBack && f.restored.continued > era {
		f.count(wentBack, 1)
	} else if goesBack {
		f.failf("%s: %s has version %d, and its data %d", oldCodeRuns, describe(u), u.Spec.Version, written)
	}
	f.must("write "+path, os.WriteFile(path, fmt.Append(nil, u.Spec.Version, f.history.era), 0o600))
}

// checkNotRepeated fails if a job's previous run is from before a restore, and has a result that its machine must have reported.
func (f *fleet) checkNotRepeated(r *unitRun) {
	h, u := f.history, r.unit
	inArray := agentapi.InArray(u.Annotations)
	if u.Labels[agent.SetLabel] != "" && !inArray {
		return
	}
	var last *unitRun
	for _, other := range h.runs {
		if other.unit.Name == u.Name && manifestOf(other.unit) == manifestOf(u) {
			last = other
		}
	}
	hasResult := last != nil && last.final && u.Status.Starts <= last.unit.Status.Starts+1
	if !hasResult || eraOf(last.unit) == eraOf(u) {
		return
	}

	// Nothing waits for an ephemeral agent, or for a machine that has lost its name.
	m := last.process.machine
	_, removable := f.removable.Load(m.name)
	mayLackResult := last.unsaved || h.diskFilledAt[m.name].After(last.began) || m.original.cloned.Load()
	if mayLackResult || removable || m.name == ephemeralAgent {
		return
	}
	const reportTime = 5 * time.Second
	endedBefore := last.endedIn < h.era
	connected := slices.ContainsFunc(h.runs, func(other *unitRun) bool {
		online := other.process.machine == m && eraOf(other.unit) == eraOf(u) && !other.offline
		return online && other.began.After(last.endedAt) && time.Since(other.began) > reportTime
	})
	awaited := endedBefore && (u.Status.Policy.MaxStarts > 0 || m == r.process.machine)
	reported := connected && (endedBefore || !h.faultyUntil.After(last.endedAt))
	if awaited || reported {
		f.failf("%s: %s after %s", jobRepeated, describe(u), describe(last.unit))
	}
}

// goBack does what "rollout continue" and "data continue" do, to everything with lasting data, once after each restore.
func (f *fleet) goBack(ctx context.Context) error {
	f.history.mu.Lock()
	era := f.history.era
	f.restored.continued = era
	f.history.mu.Unlock()
	if f.wentBackIn == era {
		return nil
	}

	f.notef("go back to the versions of the backup")
	patch := fmt.Appendf(nil, `{"metadata":{"annotations":{%q:%q}}}`, agentapi.ContinuedAnnotation, time.Now().Format(time.RFC3339Nano))
	order := func(k *kind.Kind, obj kind.Instance) error {
		_, err := client.For(f.client(), kind.Untyped(k)).Patch(ctx, obj.GetNamespace(), obj.GetName(), types.MergePatchType, patch)
		return client.IgnoreNotFound(err)
	}
	units, unitsErr := listUnits(ctx, f.client())
	sets, setsErr := client.For(f.client(), unitSets).List(ctx)
	errs := []error{unitsErr, setsErr}
	for _, set := range sets.Items {
		errs = append(errs, order(unitSets.Kind(), set))
	}
	for _, u := range units {
		if u.Spec.Needs.Data.Keep && controller.OwnerOf(u) == nil {
			errs = append(errs, order(kindOf(u).Kind(), u))
		}
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}
	f.wentBackIn = era
	return nil
}

// decideAfterRestore lets the timers that could replace a run pass, and then applies the manifests again or goes back.
func (s *service) decideAfterRestore() {
	if !s.uses("data") {
		return
	}
	if s.sleep(s.timeout); s.rand.IntN(2) == 0 {
		s.release(1, "")
	} else {
		s.eventually("the apps go back", startBound, s.goBack)
	}
}
