package gateway_test

import (
	"fmt"
	"html"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/gateway"
)

// This gateway shows browsers its errors in HTML, and a page that reloads itself while their application wakes.
func Example_browsers() {
	apps := kind.Must(kind.Define[struct{}, agent.UnitStatus]("example.com/v1", "App"))
	var self controlplane.Self // also set Config.Self to &self
	page := func(w http.ResponseWriter, code int, text string) {
		w.Header().Set("Content-Type", "text/html; charset=utf-8")
		w.WriteHeader(code)
		fmt.Fprintf(w, "<h1>%s</h1>", html.EscapeString(text))
	}
	starting := func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Refresh", "2")
		page(w, http.StatusServiceUnavailable, "Starting")
	}
	failed := func(w http.ResponseWriter, r *http.Request) {
		e := gateway.ErrorOf(r)
		page(w, e.Code, e.Message)
	}
	route := func(r *http.Request) (gateway.Target, error) {
		name, ok := strings.CutSuffix(r.Host, ".apps.example.com")
		if !ok {
			return gateway.Target{}, &gateway.Error{Code: http.StatusNotFound, Message: "No such application"}
		}
		target := gateway.Target{Namespace: "default", Set: name, Port: "http"}
		if r.Method == http.MethodGet && strings.Contains(r.Header.Get("Accept"), "text/html") { // forms and scripts wait instead
			target.Starting = http.HandlerFunc(starting)
		}
		return target, nil
	}
	handler, err := gateway.New(self.Client(), apps.Kind(), route, gateway.Config{ErrorHandler: http.HandlerFunc(failed)})
	if err != nil {
		log.Fatal(err)
	}
	defer handler.Close()

	response := httptest.NewRecorder()
	handler.ServeHTTP(response, httptest.NewRequest(http.MethodGet, "http://other.example.com/", nil))
	fmt.Print(response.Code, " ", response.Body)
	// Output: 404 <h1>No such application</h1>
}
