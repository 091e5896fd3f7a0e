package agent_test

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/conn/duplex"
)

func TestAdmissionSeesCallsOnlyOnRequest(t *testing.T) {
	expectsWrites := func(_ context.Context, r *admission.Request) error {
		if r.Verb == admission.Connect {
			return errors.New("a function for writes has seen a call")
		}
		return nil
	}
	denyAll := func(_ context.Context, r *admission.Request) error {
		options := r.Object.(*unstructured.Unstructured).Object
		return fmt.Errorf("%s %s/%s %s %v", r.Verb, r.Old.GetName(), r.Subresource, options["method"], options["query"])
	}
	inFarm(t, func(t *testing.T, f *farm) {
		f.host("a")
		f.submit("j", jobSpec{})
		pass(2 * timeout)
		require.True(t, agent.Ready(f.machine("a")), "heartbeats are not admitted")

		for _, subresource := range []string{"exec", duplex.DialSubresource} {
			_, err := f.cp.Client().Do(t.Context(), &client.Request{
				Verb: client.Create, Kind: jobs.Kind(), Namespace: "default", Name: "j", Subresource: subresource,
				Call: &kind.Call{Query: url.Values{"command": {"ls", "-l"}}, Input: strings.NewReader("")},
			})
			require.True(t, apierrors.IsForbidden(err), "%v", err)
			require.ErrorContains(t, err, "connect j/"+subresource+" POST map[command:[ls -l]]")
		}
		require.ErrorContains(t, errOf(f.jobs().Stream(t.Context(), "default", "j", "log", nil)), "connect j/log GET")
	}, func(cfg *controlplane.Config) {
		cfg.Admission = []admission.Plugin{{Name: "Writes", Mutate: expectsWrites, Validate: expectsWrites}, {Name: "Calls", Call: denyAll}}
	})
}
