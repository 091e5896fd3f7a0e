package managertest_test

import (
	"context"
	"errors"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/controller/controllertest/managertest"
)

func TestTemporaryDirectoriesOutliveWhatRuns(t *testing.T) {
	atTheEnd := errors.New("nothing has stopped")
	t.Run("a directory is made after Run", func(t *testing.T) {
		var dir string
		managertest.New(t, managertest.Config{}).Run(func(ctx context.Context) error {
			<-ctx.Done()
			_, atTheEnd = os.Stat(dir)
			return nil
		})
		dir = t.TempDir()
	})
	require.NoError(t, atTheEnd)
}
