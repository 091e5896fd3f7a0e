package podsecurity_test

import (
	"context"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/admission/podsecurity"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/builtin"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/store"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const (
	modest = "securityContext: {runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}, " +
		"containers: [{name: c, image: i, securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}}]"
	usual  = "containers: [{name: c, image: i}]"
	mighty = "hostNetwork: true, containers: [{name: c, image: i}]"
)

func TestLevels(t *testing.T) {
	st, err := store.Open(t.Context(), store.Config{})
	require.NoError(t, err)
	defer func() { require.NoError(t, st.Close()) }()
	notes := map[string]string{} // of all writes
	s, err := apiserver.New(st, apiserver.Config{Kinds: builtin.Kinds(), AdmissionFrom: func(c client.Client) []admission.Plugin {
		plugin := podsecurity.New(c)
		return []admission.Plugin{{Name: plugin.Name, Validate: func(ctx context.Context, r *admission.Request) error {
			defer func() {
				for key, value := range r.Notes {
					notes[r.Namespace+"/"+r.Name+" "+key] = value
				}
			}()
			return plugin.Validate(ctx, r)
		}}}
	}})
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	wg.Go(func() { _ = s.Run(ctx) })
	c := s.Client(authn.System("test"))
	write := func(verb client.Verb, text string) ([]string, error) {
		t.Helper()
		objects, err := s.Kinds().DecodeManifest([]byte(text))
		require.NoError(t, err)
		o := objects[0]
		resp, err := c.Do(ctx, &client.Request{Verb: verb, Kind: o.Kind, Namespace: o.Object.GetNamespace(), Name: o.Object.GetName(), Object: o.Object})
		if err != nil {
			return nil, err
		}
		return resp.Warnings, nil
	}
	namespace := func(verb client.Verb, name, labels string) ([]string, error) {
		return write(verb, "apiVersion: v1\nkind: Namespace\nmetadata: {name: "+name+", labels: {"+labels+"}}")
	}
	for name, labels := range map[string]string{
		"free": "", "baseline": "pod-security.kubernetes.io/enforce: baseline", "restricted": "pod-security.kubernetes.io/enforce: restricted",
		"warned": "pod-security.kubernetes.io/warn: restricted", "noted": "pod-security.kubernetes.io/enforce: baseline, pod-security.kubernetes.io/audit: baseline",
	} {
		_, err := namespace(client.Create, name, labels)
		require.NoError(t, err)
	}
	_, err = namespace(client.Create, "bad", "pod-security.kubernetes.io/enforce: strict")
	require.ErrorContains(t, err, "pod-security.kubernetes.io/enforce")

	for _, tt := range []struct{ namespace, name, spec, refused, warned string }{
		{"free", "mighty", mighty, "", ""},
		{"baseline", "usual", usual, "", ""},
		{"baseline", "mighty", mighty, `pods "mighty" is forbidden: violates PodSecurity "baseline:latest": host namespaces (hostNetwork=true)`, ""},
		{"restricted", "modest", modest, "", ""},
		{"restricted", "usual", usual, `violates PodSecurity "restricted:latest": allowPrivilegeEscalation != false (container "c" must set securityContext.allowPrivilegeEscalation=false)`, ""},
		{"warned", "usual", usual, "", `would violate PodSecurity "restricted:latest": allowPrivilegeEscalation`},
		{"warned", "modest", modest, "", ""},
		{"noted", "mighty", mighty, "violates PodSecurity", ""},
		{"free", "other", mighty, "", ""},
		{"free", "guest", "hostPID: true, " + usual, "", ""},
	} {
		warnings, err := write(client.Create, "apiVersion: v1\nkind: Pod\nmetadata: {name: "+tt.name+", namespace: "+tt.namespace+"}\nspec: {"+tt.spec+"}")
		if tt.refused != "" {
			require.ErrorContains(t, err, tt.refused)
			continue
		}
		require.NoError(t, err, tt)
		if tt.warned == "" {
			require.Empty(t, warnings, tt)
			continue
		}
		require.Len(t, warnings, 1)
		require.Contains(t, warnings[0], tt.warned)
	}
	warnings, err := write(client.Create, "apiVersion: apps/v1\nkind: Deployment\nmetadata: {name: d, namespace: warned}\n"+
		"spec: {selector: {matchLabels: {a: b}}, template: {metadata: {labels: {a: b}}, spec: {"+usual+"}}}")
	require.NoError(t, err)
	require.Len(t, warnings, 1, "who writes what makes pods is warned")
	require.Equal(t, "baseline:latest", notes["noted/mighty pod-security.kubernetes.io/enforce-policy"])
	require.Contains(t, notes["noted/mighty pod-security.kubernetes.io/audit-violations"], "would violate PodSecurity", "of a pod that is refused as well")

	clear(notes)
	for _, ns := range []string{"free", "baseline"} {
		name := map[string]string{"free": "other", "baseline": "usual"}[ns]
		_, err = client.For(c, kind.Pod).Mutate(ctx, ns, name, func(p *corev1.Pod) error { p.Labels = map[string]string{"a": "b"}; return nil })
		require.NoError(t, err)
	}
	require.Equal(t, map[string]string{"free/other pod-security.kubernetes.io/enforce-policy": "privileged:latest"}, notes,
		"an update that is not evaluated is annotated only in a privileged namespace")

	warnings, err = namespace(client.Update, "free", "pod-security.kubernetes.io/enforce: baseline")
	require.NoError(t, err)
	require.Equal(t, []string{`existing pods in namespace "free" violate the new PodSecurity enforce level "baseline:latest"`, "guest (and 2 other pods): host namespaces"}, warnings)
	pods := client.For(c, kind.Pod)
	_, err = pods.Mutate(ctx, "free", "mighty", func(p *corev1.Pod) error { p.Annotations = map[string]string{"a": "b"}; return nil })
	require.NoError(t, err, "a change that is not about security is let through")
	_, err = pods.Mutate(ctx, "free", "mighty", func(p *corev1.Pod) error { p.Spec.Containers[0].Image = "j"; return nil })
	require.ErrorContains(t, err, "violates PodSecurity", "another image is another program")
}
