package apiserver_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/client"
)

func TestExplain(t *testing.T) {
	s, c := start(t, func(cfg *apiserver.Config) {
		cfg.AllowAnonymous = true
		cfg.Authorizer = authz.Func(func(_ context.Context, a authz.Attributes) (authz.Decision, error) {
			return authz.Decision{Allowed: a.User.Name != "system:anonymous" || a.Name != "secret", Reason: "the test says so"}, nil
		})
		cfg.Admission = []admission.Plugin{
			{Name: "label", Mutate: func(_ context.Context, r *admission.Request) error {
				if r.Object != nil {
					r.Object.SetLabels(map[string]string{"seen": "yes"})
				}
				return nil
			}},
			{Name: "size", Validate: func(_ context.Context, r *admission.Request) error {
				r.Note("example.com/size", "looked at")
				if f, ok := r.Object.(*fleet); ok && f.Spec.Size > 5 {
					return errors.New("no harbour is that large")
				}
				return nil
			}},
		}
	})
	all := client.For(c, fleets)
	way := func(req *client.Request) string {
		t.Helper()
		e, err := client.Explain(t.Context(), c, req)
		require.NoError(t, err)
		var b strings.Builder
		for _, step := range e.Steps {
			fmt.Fprintln(&b, step.Stage, step.By, step.Text, step.Changes, step.Err)
		}
		fmt.Fprint(&b, e.Object != nil, " ", e.Err)
		return b.String()
	}
	require.Equal(t, `authorize  the test says so [] <nil>
default   [spec.image: nothing -> "default"] <nil>
mutate label  [metadata.labels: nothing -> {"seen":"yes"}] <nil>
validate size example.com/size: looked at [] <nil>
true <nil>`, strings.ReplaceAll(withoutIdentity(way(all.CreateRequest(newFleet("lobby", 3)))), "\n\n", "\n"))
	_, err := all.Get(t.Context(), "default", "lobby")
	require.True(t, apierrors.IsNotFound(err), "nothing was written: %v", err)
	lobby, err := all.Create(t.Context(), newFleet("lobby", 3))
	require.NoError(t, err)

	bigger := newFleet("lobby", 9)
	bigger.ResourceVersion, bigger.Labels = lobby.ResourceVersion, map[string]string{"seen": "yes"}
	require.Equal(t, `authorize  the test says so [] <nil>
request   [spec.image: "default" -> nothing spec.size: 3 -> 9] <nil>
default   [spec.image: nothing -> "default"] <nil>
prepare   [metadata.generation: 1 -> 2] <nil>
validate size example.com/size: looked at [] no harbour is that large
false fleets.games.example.com "lobby" is forbidden: admission plugin size: no harbour is that large`, way(all.UpdateRequest(bigger)))

	get := func(name string) *httptest.ResponseRecorder {
		w := httptest.NewRecorder()
		s.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/apis/games.example.com/v1/namespaces/default/fleets/"+name+"?explain=true", nil))
		return w
	}
	w := get("lobby")
	require.Equal(t, http.StatusOK, w.Code, "%s", w.Body)
	require.Contains(t, w.Body.String(), `"text": "the test says so"`)
	require.Equal(t, http.StatusForbidden, get("secret").Code)
	for path, code := range map[string]int{"/lobby?explain": http.StatusOK, "/lobby?explain=1": http.StatusOK, "?explain=true": http.StatusBadRequest} {
		w := httptest.NewRecorder()
		s.ServeHTTP(w, httptest.NewRequest(http.MethodDelete, "/apis/games.example.com/v1/namespaces/default/fleets"+path, nil))
		require.Equal(t, code, w.Code, "%s: %s", path, w.Body)
		_, err = all.Get(t.Context(), "default", "lobby")
		require.NoError(t, err, "%s: it is still there", path)
	}
	_, err = client.Explain(t.Context(), plain{c}, &client.Request{Verb: client.List, Kind: fleets.Kind()})
	require.ErrorIs(t, err, client.ErrNotHere)
}

// plain is a client with nothing beside.
type plain struct{ client.Client }

// withoutIdentity leaves out what is different each time.
func withoutIdentity(text string) string {
	lines := strings.Split(text, "\n")
	var out []string
	for _, line := range lines {
		if !strings.HasPrefix(line, "prepare") {
			out = append(out, line)
		}
	}
	return strings.Join(out, "\n")
}

func TestExplainNeedsItsVerbInProcess(t *testing.T) {
	_, c := start(t, func(cfg *apiserver.Config) {
		cfg.Authorizer = authz.Func(func(_ context.Context, a authz.Attributes) (authz.Decision, error) {
			return authz.Decision{Allowed: a.Verb != "explain"}, nil
		})
	})
	_, err := client.Explain(t.Context(), c, &client.Request{Verb: client.Get, Kind: fleets.Kind(), Namespace: "default", Name: "a"})
	require.ErrorContains(t, err, `cannot explain resource "fleets"`)
}
