package gateway_test

import (
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/fields"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	keelsonapp "github.com/keelson-dev/keelson/app"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/gateway"
)

// routeToSecret responds with the value of the Secret at /NAMESPACE/NAME.
func routeToSecret(r *http.Request, c client.Client) (gateway.Target, error) {
	namespace, name, _ := strings.Cut(r.URL.Path[1:], "/")
	secret, err := client.For(c, kind.Secret).Get(r.Context(), namespace, name, client.Cached())
	if err != nil {
		return gateway.Target{}, err
	}
	return gateway.Target{}, &gateway.Error{Code: http.StatusTeapot, Message: string(secret.Data["value"])}
}

func TestAGatewayReadsOnlyItsSubsetOfSecrets(t *testing.T) {
	all := []string{"default/key", "default/spare", "default/other", "kube-public/key", "kube-system/bootstrap-token-abcdef"}
	for name, test := range map[string]struct {
		subset   keelsonapp.Subset
		readable []string
	}{
		"names":     {subset: keelsonapp.Subset{Names: []string{"key", "spare"}}, readable: []string{all[0], all[1], all[3]}},
		"namespace": {subset: keelsonapp.Subset{Namespace: "default"}, readable: all[:3]},
		"both":      {subset: keelsonapp.Subset{Namespace: "default", Names: []string{"key"}}, readable: all[:1]},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				core, logs := observer.New(zap.WarnLevel)
				part := gateway.Define(apps, routeToSecret).ReadsSubset(kind.Secret, test.subset)
				parts := keelsonapp.Parts{keelsonapp.Agents(machines), keelsonapp.Units(apps), part}
				fleet := agenttest.New(t, controlplane.Config{Parts: parts, Logger: zap.New(core)})
				user := fleet.ControlPlane().ClientFor(authn.User{Name: "system:gateway:a", Groups: []string{"keelson:gateways"}})
				api := &switchedClient{Client: user}
				server := runServer(t, api, part, gateway.ServerConfig{Address: ":80", Config: gateway.Config{Logger: zap.New(core)}})
				require.NoError(t, server.Ready(t.Context()))
				for _, path := range all { // the caches learn of them through their watches
					secret := kind.Secret.New()
					secret.Namespace, secret.Name, _ = strings.Cut(path, "/")
					secret.Data = map[string][]byte{"value": []byte(path)}
					_, err := client.For(fleet.Client(), kind.Secret).Create(t.Context(), secret)
					require.NoError(t, err)
				}
				fleet.Advance(time.Second)
				require.Empty(t, logs.FilterMessageSnippet("Secrets").All())

				var served []string
				for _, path := range all {
					if response := server.get("a/" + path); response == "418 "+path {
						served = append(served, path)
					} else {
						require.Contains(t, response, "500", "a Secret outside the subset is denied, and does not seem to be missing")
					}
				}
				require.Equal(t, test.readable, served)

				secrets := client.For(user, kind.Secret)
				for _, namespace := range []string{"", "kube-system"} {
					for _, selector := range []string{"", "metadata.name!=key", "metadata.name=bootstrap-token-abcdef", "type=Opaque"} {
						options := []client.Option{client.InNamespace(namespace), client.Fields(fields.ParseSelectorOrDie(selector))}
						_, listErr := secrets.List(t.Context(), options...)
						_, watchErr := secrets.Watch(t.Context(), options...)
						require.True(t, apierrors.IsForbidden(listErr) && apierrors.IsForbidden(watchErr), "%q in %q", selector, namespace)
					}
				}

				api.off.Store(true)
				for _, path := range test.readable {
					require.Equal(t, "418 "+path, server.get("a/"+path), "the cache needs no API")
				}
			})
		})
	}
}

func TestACacheOfASubsetServesNoWiderList(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		var given client.Client
		keep := func(next http.Handler, c client.Client) http.Handler {
			given = c
			return next
		}
		part := gateway.Define(apps, routeToWeb).Wrap(keep).ReadsSubset(kind.Secret, keelsonapp.Subset{Namespace: "default"}).
			ReadsSubset(kind.Secret, keelsonapp.Subset{Names: []string{"key"}})
		api := &switchedClient{Client: s.Client()}
		runServer(t, api, part, gateway.ServerConfig{})
		api.off.Store(true)
		for namespace, cached := range map[string]bool{"default": true, "kube-system": false, "": false} {
			_, err := client.For(given, kind.Secret).List(t.Context(), client.Cached(), client.InNamespace(namespace))
			require.Equal(t, cached, err == nil, namespace)
		}
	})
}

func TestReadingAllSecretsIsRejected(t *testing.T) {
	parts := keelsonapp.Parts{keelsonapp.Agents(machines), keelsonapp.Units(apps), gateway.Define(apps, routeToSecret).Reads(kind.Secret)}
	_, err := controlplane.New(controlplane.Config{Parts: parts})
	require.ErrorContains(t, err, "ReadsSubset")
	_, err = gateway.NewServer(&switchedClient{}, parts, gateway.ServerConfig{})
	require.ErrorContains(t, err, "join tokens")
}
