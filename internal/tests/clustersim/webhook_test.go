package clustersim_test

import (
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net/http"
	"sync"

	"github.com/keelson-dev/keelson/apiserver/authn/pki"
)

// webhook is a server outside the cluster. The workload starts and stops it.
type webhook struct {
	sim     *simulation
	host    string
	respond func(*simulation, reviewRequest) map[string]any
	ca      []byte
	cert    tls.Certificate

	mu      sync.Mutex
	server  *http.Server // nil while it is down
	sockets *sockets
}

// reviewRequest is the request of an AdmissionReview or a ConversionReview.
type reviewRequest struct {
	UID               string
	DesiredAPIVersion string
	Objects           []map[string]any
}

func admit(_ *simulation, req reviewRequest) map[string]any {
	return map[string]any{"uid": req.UID, "allowed": true}
}

func convert(s *simulation, req reviewRequest) map[string]any {
	s.count(objectConverted, 1)
	for _, obj := range req.Objects {
		obj["apiVersion"] = req.DesiredAPIVersion
	}
	return map[string]any{"uid": req.UID, "convertedObjects": req.Objects, "result": map[string]any{"status": "Success"}}
}

func newWebhook(s *simulation, host string, respond func(*simulation, reviewRequest) map[string]any) *webhook {
	w := &webhook{sim: s, host: host, respond: respond}
	s.must("issue a webhook's certificate", w.issue())
	return w
}

func (w *webhook) issue() error {
	ca, err := pki.NewCA("webhook", 0)
	if err != nil {
		return err
	}
	pair, err := ca.Issue(pki.Request{CommonName: "webhook", Hosts: []string{w.host}})
	if err != nil {
		return err
	}
	w.ca = ca.CertPEM()
	w.cert, err = pair.TLS()
	return err
}

// clientConfig returns the webhook's address and CA, as YAML.
func (w *webhook) clientConfig() string {
	return fmt.Sprintf(`{url: "https://%s:8443/", caBundle: %s}`, w.host, base64.StdEncoding.EncodeToString(w.ca))
}

func (w *webhook) start() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.server != nil {
		return
	}
	server := &http.Server{Handler: w, ErrorLog: log.New(io.Discard, "", 0)}
	w.server, w.sockets = server, w.sim.net.attach(w.host)
	listener := tls.NewListener(w.sockets.listen("8443"), &tls.Config{Certificates: []tls.Certificate{w.cert}, CurvePreferences: []tls.CurveID{tls.X25519}})
	go func() { _ = server.Serve(listener) }() // ends with ErrServerClosed
}

// stop ends the server, so that connections to it are refused.
func (w *webhook) stop() { w.kill(false) }

// kill ends the server. With powerLoss, calls to it hang.
func (w *webhook) kill(powerLoss bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.server != nil {
		w.sockets.kill(powerLoss)
		w.sim.must("close a webhook", w.server.Close())
		w.server = nil
	}
}

func (w *webhook) ServeHTTP(out http.ResponseWriter, r *http.Request) {
	var review struct {
		APIVersion, Kind string
		Request          reviewRequest
	}
	if err := json.NewDecoder(r.Body).Decode(&review); err != nil {
		http.Error(out, err.Error(), http.StatusBadRequest)
		return
	}
	answer := map[string]any{"apiVersion": review.APIVersion, "kind": review.Kind, "response": w.respond(w.sim, review.Request)}
	_ = json.NewEncoder(out).Encode(answer) // the caller may be gone
}
