package store

import (
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestConcurrentClosesWaitInVirtualTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		failure, calls := errors.New("failure"), 0
		closeSlowly := closeOnce(func() error {
			calls++
			time.Sleep(time.Second)
			return failure
		})
		var callers sync.WaitGroup
		for range 3 {
			callers.Go(func() { assert.Equal(t, failure, closeSlowly()) })
		}
		callers.Wait()
		assert.Equal(t, 1, calls)
	})
}
