package extender_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/scheduler/extender"
)

// This extender rejects nodes that are being painted.
func ExampleNew() {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var question struct{ NodeNames []string }
		_ = json.NewDecoder(r.Body).Decode(&question)
		fmt.Fprint(w, `{"NodeNames": [], "FailedNodes": {"`, question.NodeNames[0], `": "node(s) were being painted"}}`)
	}))
	defer server.Close()
	e, err := extender.New(extender.Config{URLPrefix: server.URL, FilterVerb: "filter", NodeCacheCapable: true})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer e.Close()

	owl := scheduler.NewTarget(&corev1.Node{Name: "owl"}, &corev1.Pod{Name: "web"})
	targets := []*scheduler.Target{owl}
	rejected, _ := e.FilterAll(scheduler.NewCycle(owl.Units[0], scheduler.NewSnapshot(targets)), targets)
	fmt.Println(rejected["owl"].Reason)
	// Output: node(s) were being painted
}
