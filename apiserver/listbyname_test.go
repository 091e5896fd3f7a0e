package apiserver_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
)

// See kubernetes/kubernetes#64147.
func TestAnEmptyListByNameHasAVersionToWatchFrom(t *testing.T) {
	_, c := start(t)
	ctx, typed := t.Context(), client.For(c, pods)
	list := func(o metav1.ListOptions) *client.Response {
		o.FieldSelector = "metadata.name=b"
		resp, err := c.Do(ctx, &client.Request{Verb: client.List, Kind: pods.Kind(), Namespace: "default", List: o})
		require.NoError(t, err)
		require.Empty(t, resp.Continue)
		return resp
	}
	neighbor, err := typed.Create(ctx, newPod("bb"))
	require.NoError(t, err)
	before := neighbor.ResourceVersion
	exact := metav1.ListOptions{ResourceVersion: before, ResourceVersionMatch: metav1.ResourceVersionMatchExact}
	for _, o := range []metav1.ListOptions{{}, {Limit: 1}, {ResourceVersion: "0"}, {ResourceVersion: before}, exact} {
		resp := list(o)
		require.Empty(t, resp.Items, "%+v", o)
		require.Equal(t, before, client.FormatRevision(resp.Revision), "%+v", o)
	}
	created, err := typed.Create(ctx, newPod("b"))
	require.NoError(t, err)
	require.Equal(t, []string{"default/b"}, names(list(metav1.ListOptions{Limit: 1}).Items))
	require.Empty(t, list(exact).Items)

	require.NoError(t, typed.Delete(ctx, "default", "b"))
	require.Empty(t, list(metav1.ListOptions{}).Items)
	exact.ResourceVersion = created.ResourceVersion
	require.Equal(t, []string{"default/b"}, names(list(exact).Items))
	expect(t, open(t, c, "default", metav1.ListOptions{FieldSelector: "metadata.name=b", ResourceVersion: before}), "ADDED b", "DELETED b")
}

// See defenseunicorns/kubernetes-fluent-client#553.
func TestOneNameInAllNamespaces(t *testing.T) {
	_, c := start(t)
	ctx, typed := t.Context(), client.For(c, pods)
	o := metav1.ListOptions{FieldSelector: "metadata.name=web"}
	all, one := open(t, c, "", o), open(t, c, "ab", o)
	for _, namespace := range []string{"a", "ab", "b"} {
		for _, name := range []string{"web", "web2"} {
			p := newPod(name)
			p.Namespace = namespace
			_, err := typed.Create(ctx, p)
			require.NoError(t, err)
		}
		require.Equal(t, namespace, expect(t, all, "ADDED web").Object.GetNamespace())
	}
	require.Equal(t, "ab", expect(t, one, "ADDED web").Object.GetNamespace())

	o.Limit = 1
	var listed []string
	for more := true; more; more = o.Continue != "" {
		page, err := c.Do(ctx, &client.Request{Verb: client.List, Kind: pods.Kind(), List: o})
		require.NoError(t, err)
		if listed == nil { // later pages still show it
			require.NoError(t, typed.Delete(ctx, "b", "web"))
		}
		listed, o.Continue = append(listed, names(page.Items)...), page.Continue
	}
	require.Equal(t, []string{"a/web", "ab/web", "b/web"}, listed)
}
