package container

import (
	"context"
	"os"
	"path/filepath"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/internal/host/cgroupinfo"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// oomKillsFile has the count that was reported, so that an agent that adopts the container reports only later kills.
const oomKillsFile = "oom-kills.json"

// oomWatcher reports the processes of a run that the kernel kills for lack of memory, whether or not its container survives.
type oomWatcher struct {
	run     *run
	counter cgroupinfo.OOMCounter
}

func (r *run) newOOMWatcher() *oomWatcher {
	w := &oomWatcher{run: r}
	w.counter = cgroupinfo.OOMCounter{Files: os.DirFS("/"), ID: r.containerID, Info: w.info}
	if r.handle.Adopted() {
		_ = loadJSON(filepath.Join(r.dir, oomKillsFile), &w.counter.Kills) // it exists only after a kill
	}
	return w
}

func (w *oomWatcher) info(ctx context.Context) (map[string]string, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	response, err := w.run.rt.ContainerStatus(ctx, w.run.containerID, true)
	return response.GetInfo(), err
}

// watch polls the running container until ctx is canceled.
func (w *oomWatcher) watch(ctx context.Context) {
	if !await(w.run.started, ctx.Done()) {
		return
	}
	for w.counter.Countable() && rungroup.Sleep(ctx, cgroupinfo.OOMInterval) {
		w.report(w.counter.Poll(ctx))
	}
}

// finish reports the last kills, after watch has returned. It does nothing for a container that stays, or whose stop has failed.
func (w *oomWatcher) finish(ctx context.Context) {
	if !w.run.collected {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	response, _ := w.run.rt.ContainerStatus(ctx, w.run.containerID, false) // without a reason, the count may still be known
	w.report(w.counter.Finish(ctx, response.GetStatus().GetReason()))
}

func (w *oomWatcher) report(kills int64) {
	if kills == 0 {
		return
	}
	r := w.run
	r.handle.AddOOMKills(kills)
	if err := saveJSON(filepath.Join(r.dir, oomKillsFile), w.counter.Kills); err != nil {
		r.Logger.Warn("cannot record the OOM kills; a restart of the agent may repeat their event",
			zap.String("unit", r.name), zap.Error(err))
	}
}
