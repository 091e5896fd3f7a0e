package agent

import (
	"testing"

	"github.com/stretchr/testify/require"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

func TestChangesDoesNotGoBehindTheStart(t *testing.T) {
	version := func(revision string) kind.Instance {
		return &metav1.PartialObjectMetadata{ObjectMeta: metav1.ObjectMeta{ResourceVersion: revision}}
	}
	for watched, want := range map[string]string{
		"100": "200", // the watch has not seen the start
		"150": "200",
		"300": "300",
		"7":   "7", // after a restore
	} {
		a := &attempt{taskEnv: &taskEnv{binding: &binding{}}, before: version("100"), unit: version("200")}
		a.binding.latest.Store(new(version(watched)))
		a.binding.updated.Store(newLatch())
		unit, _ := a.newestUnit()
		require.Equal(t, want, unit.GetResourceVersion(), watched)
	}
}
