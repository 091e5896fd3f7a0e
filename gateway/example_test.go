package gateway_test

import (
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/gateway"
)

// This gateway serves each unit under its own host name, to the user in its label "owner".
func Example() {
	apps := kind.Must(kind.Define[struct{}, agent.UnitStatus]("example.com/v1", "App"))
	var self controlplane.Self // also set Config.Self to &self
	route := func(r *http.Request) (gateway.Target, error) {
		name, ok := strings.CutSuffix(r.Host, ".apps.example.com")
		if !ok {
			return gateway.Target{}, &gateway.Error{Code: http.StatusMisdirectedRequest}
		}
		user, ok, err := self.Authenticate(r)
		if err != nil || !ok {
			return gateway.Target{}, &gateway.Error{Code: http.StatusUnauthorized}
		}
		unit, err := client.For(self.Client(), apps).Get(r.Context(), "default", name, client.Cached())
		if err == nil && unit.Labels["owner"] != user.Name {
			err = &gateway.Error{Code: http.StatusNotFound}
		}
		return gateway.Target{Unit: unit, Port: "http"}, err
	}
	handler, err := gateway.New(self.Client(), apps.Kind(), route, gateway.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer handler.Close()

	response := httptest.NewRecorder()
	handler.ServeHTTP(response, httptest.NewRequest(http.MethodGet, "http://other.example.com/", nil))
	fmt.Print(response.Code, " ", response.Body)
	// Output: 421 Misdirected Request
}
