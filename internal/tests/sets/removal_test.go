package sets_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

func TestSetMarksItsOwnDeletions(t *testing.T) {
	for name, ports := range map[string][]agent.Port{"ports": {{Name: "web"}}, "no ports": nil} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				f.addHost("a", 2)
				f.createWithNeeds(setSpec{}, agent.Needs{Ports: ports})
				_, err := client.For(f.Client(), servers).Mutate(t.Context(), "default", f.servers()[0].Name, func(s *server) error {
					metav1.SetMetaDataAnnotation(&s.ObjectMeta, agentapi.PlannedAnnotation, "true") // as after a deletion that has failed
					return nil
				})
				require.NoError(t, err)
				f.Advance(time.Second)
				require.NotContains(t, f.servers()[0].Annotations, agentapi.PlannedAnnotation)

				f.change(func(s *setSpec) { s.Replicas = new(int32(0)) })
				f.Advance(time.Millisecond)
				require.NotNil(t, f.servers()[0].DeletionTimestamp)
				require.Equal(t, ports != nil, agentapi.PlannedDeletion(f.servers()[0]))
			})
		})
	}
}
