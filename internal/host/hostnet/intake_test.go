package hostnet

import (
	"context"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestOtherWorkRunsDuringABurstOfConnections(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	synctest.Test(t, func(t *testing.T) {
		const burst = 2000
		in := NewIntake()
		var admitted atomic.Int64
		for range burst {
			go func() {
				assert.True(t, in.Admit(t.Context()))
				admitted.Add(1)
			}()
		}
		turns := 0
		for ; admitted.Load() < burst; turns++ {
			runtime.Gosched()
		}
		require.Greater(t, turns, burst/10, "without an Intake, this goroutine gets at most one turn in 61")
	})
}

func TestAnOverloadedIntakeRejects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in := NewIntake()
		for range cap(in.turns) {
			in.turns <- struct{}{}
		}
		require.False(t, in.Admit(t.Context()))
		canceled, cancel := context.WithCancel(t.Context())
		cancel()
		require.False(t, in.Admit(canceled))
		<-in.turns
		require.True(t, in.Admit(t.Context()))
	})
}
