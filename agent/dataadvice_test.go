package agent_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
)

const losesDataOnA = "; deleting or replacing the unit permanently removes its lasting data on a"

func TestAdviceToReplaceAUnitNamesItsData(t *testing.T) {
	edits := map[string]func(*jobSpec){
		"resources": func(s *jobSpec) { s.Needs.Resources = agent.Resources{"slots": 1} },
		"policy":    func(s *jobSpec) { s.Needs.Policy.GraceSeconds = 3 },
		"ports":     func(s *jobSpec) { s.Needs.Ports = []agent.Port{{Name: "http"}} },
		"tokens":    func(s *jobSpec) { s.Needs.Tokens = []string{"files"} },
		"data":      func(s *jobSpec) { s.Needs.Data.Keep = !s.Needs.Data.Keep },
	}
	t.Run("with data", func(t *testing.T) {
		inFarm(t, func(t *testing.T, f *farm) {
			f.dataHost("a")
			f.submit("j", keeping(agent.Move, 0))
			f.expect("j@a new")
			for name, edit := range edits {
				require.ErrorContains(t, f.edit(edit), losesDataOnA, name)
			}

			require.NoError(t, f.edit(func(s *jobSpec) { s.Needs.Canceled = true }))
			pass(time.Minute)
			revived := jobs.Copy(f.job("j"))
			revived.Spec.Needs.Canceled = false
			response, err := f.cp.Client().Do(t.Context(), f.jobs().UpdateRequest(revived))
			require.NoError(t, err)
			const ended = "the unit has ended as Canceled, and does not run again: delete it and create it again"
			require.Equal(t, []string{ended + losesDataOnA}, response.Warnings)
		})
	})
	t.Run("without data", func(t *testing.T) {
		inFarm(t, func(t *testing.T, f *farm) {
			f.host("a")
			f.submit("j", jobSpec{Seconds: 3600})
			for name, edit := range edits {
				err := f.edit(edit)
				require.ErrorContains(t, err, "replace it", name)
				require.NotContains(t, err.Error(), "lasting data", name)
			}
		})
	})
}

func TestDeletingAnAgentNamesTheDataOnItsMachine(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		warnings := func(name string) []string {
			deletion := &client.Request{Verb: client.Delete, Kind: machines.Kind(), Name: name, DryRun: true}
			response, err := f.cp.Client().Do(t.Context(), deletion)
			require.NoError(t, err)
			return response.Warnings
		}
		const consequence = `: it stays on that machine's disk, and its units wait for the machine, or start empty after "data give-up"; ` +
			`to keep the data, let the machine join again, and run "drain --move-data" before you delete it; ` +
			`if the machine is lost, "data recover" brings back a backup of the directory, and "data import" an export`
		f.dataHost("a")
		require.Empty(t, warnings("a"))
		f.submit("home", keeping(agent.Move, 0))
		pass(time.Second)
		require.Equal(t, []string{"a has the only copy of the lasting data of default/home" + consequence}, warnings("a"))

		for i := range 7 {
			f.submit(fmt.Sprint("j", i), keeping(agent.Move, 0))
		}
		f.dataHost("b")
		require.Len(t, warnings("a"), 1)
		require.Contains(t, warnings("a")[0], "default/j5 and 1 more"+consequence)
		require.Empty(t, warnings("b"))
	})
}
