package keelson_test

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/keelson-dev/keelson/runtime/process"
)

func TestMain(m *testing.M) {
	process.Main()
	goleak.VerifyTestMain(m)
}
