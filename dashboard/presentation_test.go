package dashboard_test

import (
	"fmt"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/app"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/dashboard"
)

func TestTheOverviewOfAQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		needs := func(unit *task) agent.Needs { return agent.Needs{Resources: agent.Resources{"gpu": unit.Spec.GPUs}} }
		offer := func(*worker) agent.Offer { return agent.Offer{Resources: agent.Resources{"gpu": 4}} }
		fleet := agenttest.New(t, controlplane.Config{
			Tokens: tokens(), Parts: app.Parts{app.Agents(workers).WithOffer(offer), app.Units(tasks).WithNeeds(needs)},
		})
		fleet.AddAgent(agentConfig("a"))
		createTask(t, fleet.Client(), "default", "crashloop", 0)
		createTask(t, fleet.Client(), "default", "runs", 4)
		fleet.Advance(time.Second)
		for i := range 20 { // within a second, and not in the order of their names
			createTask(t, fleet.Client(), "default", fmt.Sprint("job-", i*7%20), 4)
			fleet.Advance(time.Millisecond)
		}
		fleet.Advance(10 * time.Second)

		overview := logIn(t, dashboard.New(fleet.ControlPlane()), "admin-token").text("?")
		require.Contains(t, overview, "Tasks 22 1 healthy 1 failed 20 waiting")
		require.Regexp(t, `position 1, .*position 2, .*position 3, .*position 4, .*position 5, `, overview)
	})
}

func TestHistoryFoldsStatusUpdates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fleet := agenttest.New(t, controlplane.Config{Tokens: tokens(), Parts: app.Parts{shops}})
		applyShop(t, fleet, 1)
		all := client.For(fleet.Client(), shops)
		_, err := all.Mutate(t.Context(), "default", "books", func(s *shop) error {
			s.Annotations = map[string]string{"mood": "😀\nfine"}
			return nil
		})
		require.NoError(t, err)
		for i := range 4 {
			_, err := all.MutateStatus(t.Context(), "default", "books", func(s *shop) error {
				s.Status.Conditions = []metav1.Condition{
					{Type: "Open", Status: "True", Reason: "Open", Message: fmt.Sprint("step ", i), LastTransitionTime: metav1.Now()},
				}
				return nil
			})
			require.NoError(t, err)
		}

		ann := logIn(t, dashboard.New(fleet.ControlPlane()), "admin-token")
		require.Regexp(t, `History 4 status updates revisions \d+ to \d+ .*step 3.* metadata.annotations.*😀`,
			ann.text(shopPage+"&tab=History"))
		require.Contains(t, ann.text(shopPage+"&tab=YAML"), "mood : |- 😀 fine")
	})
}

func TestChangingTheNamespaceKeepsTheSearch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fleet, _ := startFleet(t)
		ann := logIn(t, dashboard.New(fleet.ControlPlane()), "admin-token")
		source := ann.source("?kind=tasks.example.com&q=one&sort=-Age&wide=true&page=2", http.StatusOK)
		form := links(source, `(?s)<form class="namespace">(.*?)</form>`)[0]
		require.Equal(t, []string{"tasks.example.com", "one", "-Age", "true"}, links(form, `type="hidden" name="\w+" value="([^"]*)"`))
	})
}
