package agent_test

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/private"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// exportData exports the job j.
func (f *farm) exportData(stop bool) error {
	ctx, cancel := context.WithTimeout(f.t.Context(), time.Minute)
	defer cancel()
	export := controlplane.DataExport{Kind: jobs.Kind(), Namespace: "default", Name: "j", Stop: stop}
	return farmConfig().Agents[0].ExportData(ctx, f.cp.Client(), io.Discard, export)
}

func TestAContainerThatOutlivesItsAgentIsNotExported(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		h := f.outlivingHost(f.runWithData)
		f.submit("j", keeping(agent.Move, 0))
		slow := keeping(agent.Move, 0)
		slow.Lingers = 20
		f.submit("slow", slow)
		stopped := make(chan error, 1)
		go func() { stopped <- h.stop() }()
		pass(time.Second)
		withoutStop, withStop := f.exportData(false), f.exportData(true)
		require.NoError(t, <-stopped)
		require.ErrorContains(t, withoutStop, "the agent is stopping")
		require.ErrorContains(t, withStop, "the agent is stopping")
	})
}

// stuckBackend has a container from an earlier process that it cannot stop.
type stuckBackend struct{}

func (stuckBackend) NewEngine(cfg agentapi.EngineConfig) (agentapi.Engine, error) {
	swept := cfg.Swept
	cfg.Swept = func([]string) { swept([]string{"stuck"}) }
	return bareEngine{EngineConfig: cfg}, nil
}

func TestAnExportThatCannotBeginStopsNoUnit(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		runner := agent.Runner[*job]{Run: func(ctx context.Context, t *task) error {
			agentapi.RunOf(ctx).Started()
			return f.runWithData(ctx, t)
		}}
		private.Of(&runner).Backend = stuckBackend{}
		f.host("a", withRunner(runner))
		f.submit("j", keeping(agent.Move, 0))
		f.expect("j@a new")
		err := f.exportData(true)
		pass(10 * time.Second)
		f.expect()
		require.ErrorContains(t, err, "left by an earlier run of the agent")
	})
}

func TestACopyOnTheNextMachineWithTheNameKeepsItsID(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		a := f.dataHost("a")
		f.submit("j", keeping(agent.Move, 0))
		f.crash(a)
		pass(3 * timeout)
		f.setCut(false, "a")
		successor := f.dataHost("a", func(cfg *agent.Config) {
			require.NoError(t, os.CopyFS(filepath.Join(cfg.DataDir, "data"), os.DirFS(filepath.Join(a.cfg.DataDir, "data"))))
		})
		pass(timeout)
		require.NoError(t, successor.stop())
		f.boot(successor.cfg)
		pass(timeout)
		f.expect("j@a new", "j@a 1", "j@a 2")
		require.Len(t, f.dataRecords(), 1)
	})
}

func TestNeitherAMoveNorAnExportStopsARunThatARestoreHolds(t *testing.T) {
	testenv.Long(t)
	for name, remedy := range map[string]string{"j": "use the unit's annotation", "crew-0": "use the set's annotation"} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				f.writerHost("a")
				f.submit("j", keeping(agent.Stay, 0))
				f.changeCrew(func(s *agent.SetSpec[jobSpec]) { orderedWithData(s); s.Replicas = new(int32(1)) })
				f.writerHost("b")
				restore := f.backupForData()
				require.NoError(t, f.edit(func(s *jobSpec) { s.Seconds = 1 }))
				f.changeCrew(toVersion(1))
				restore()
				pass(5 * timeout)
				f.takeHistory()

				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				require.ErrorContains(t, errOf(f.move(ctx, moveOf(name, "b", "", nil))), remedy)
				export := controlplane.DataExport{Kind: jobs.Kind(), Namespace: "default", Name: name, Stop: true}
				require.ErrorContains(t, farmConfig().Agents[0].ExportData(ctx, f.cp.Client(), io.Discard, export), remedy)
				require.Empty(t, f.takeHistory())
			}, withGroupSets)
		})
	}
}
