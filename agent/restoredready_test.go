package agent_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
)

func TestReadinessIsReportedAgainAfterARestore(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.host("a", withRunner(agent.Runner[*job]{Run: func(ctx context.Context, t *task) error {
			for _, ready := range []bool{t.Unit.Name == "fails", t.Unit.Name == "starts"} {
				if err := t.UpdateStatus(ctx, func(j *job) { j.Status.Ready = ready }); err != nil {
					return err
				}
				time.Sleep(10 * time.Second)
			}
			<-ctx.Done()
			return nil
		}}))
		requireReady := func(ready, unready string) {
			require.True(t, f.job(ready).Status.Available())
			require.False(t, f.job(unready).Status.Ready)
			require.EqualValues(t, 1, f.job(ready).Status.Starts)
		}
		spec := jobSpec{Needs: agent.Needs{Policy: agent.Policy{ReportsReady: true}}}
		f.submit("starts", spec)
		f.submit("fails", spec)
		requireReady("fails", "starts")
		restore := f.backupForData()
		pass(30 * time.Second)
		requireReady("starts", "fails")

		restore()
		pass(timeout)
		requireReady("starts", "fails")
	})
}
