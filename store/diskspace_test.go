package store

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// A look that outlasted Close would create the ballast in a directory that its owner is removing.
func TestCloseWaitsForALookAtTheDisk(t *testing.T) {
	for name, test := range map[string]struct{ takes, waits time.Duration }{
		"slow": {takes: time.Second, waits: time.Second},
		"hung": {takes: time.Hour, waits: lookPatience},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				opened := false
				s, err := Open(t.Context(), Config{free: func(string) (int64, error) {
					if opened {
						time.Sleep(test.takes)
					}
					opened = true
					return 1 << 40, nil
				}})
				require.NoError(t, err)
				began := time.Now()
				require.NoError(t, s.Close())
				require.Equal(t, test.waits, time.Since(began))
				time.Sleep(test.takes)
			})
		})
	}
}
