package gateway_test

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/gateway"
)

func TestReadsTakesNothingFromTheClient(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		var given client.Client
		keep := func(next http.Handler, c client.Client) http.Handler {
			given = c
			return next
		}
		runServer(t, s.Client(), gateway.Define(apps, routeToWeb).Reads(kind.ConfigMap).Wrap(keep), gateway.ServerConfig{})
		maps, m := client.For(given, kind.ConfigMap), kind.ConfigMap.New()
		m.Namespace, m.Name = "default", "a"
		_, explainErr := client.Explain(t.Context(), given, maps.CreateRequest(m))
		_, transactErr := client.Transact(t.Context(), given, maps.CreateRequest(m))
		_, historyErr := maps.History(t.Context(), "default", "a")
		require.Equal(t, []error{nil, nil, nil}, []error{explainErr, transactErr, historyErr})
	})
}

func TestACacheServesOnlyItsOwnGoType(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		metadata := kind.Must(kind.Describe[*metav1.PartialObjectMetadata](kind.Kind{Version: "v1", Name: "Namespace"}))
		route := func(r *http.Request, c client.Client) (gateway.Target, error) {
			_, err := client.For(c, metadata).Get(r.Context(), "", "default", client.Cached())
			return gateway.Target{}, &gateway.Error{Code: http.StatusTeapot, Message: fmt.Sprint(err)}
		}
		api := &switchedClient{Client: s.Client()}
		server := runServer(t, api, gateway.Define(apps, route).Reads(kind.Namespace), gateway.ServerConfig{Address: ":80"})
		api.off.Store(true)
		require.Contains(t, server.get("a"), "the API is away")
	})
}
