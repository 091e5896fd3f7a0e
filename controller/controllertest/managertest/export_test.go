package managertest

import (
	"testing"

	"github.com/keelson-dev/keelson/controller/controllertest/internal/explore"
)

// SearchError returns the error with which a search of an Operator without Setup would fail the test.
func SearchError(t *testing.T, o Operator) error {
	scenario := func(t testing.TB) { o.deploy(o.newControlPlane(t)) }
	_, err := explore.Search(t, explore.Config(o.explorer(t)), scenario, func(f *explore.Finding) { t.Error(f.Text) })
	return err
}
