package kubeletauth

import (
	"bytes"
	"io"
	"net/http"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
)

// InProcess returns a client for New that calls the handler of an API server in this process, whose own client serves no reviews.
func InProcess(api http.Handler) (client.Client, error) {
	return https.New(https.Config{Server: "https://apiserver", Transport: handlerTransport{api}, UserAgent: "keelson-node"})
}

type handlerTransport struct{ http.Handler }

// RoundTrip implements http.RoundTripper for responses that are not streams.
func (t handlerTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	w := &recorder{header: http.Header{}, code: http.StatusOK}
	t.ServeHTTP(w, r.Clone(r.Context()))
	return &http.Response{StatusCode: w.code, Status: http.StatusText(w.code), Header: w.header, Body: io.NopCloser(&w.Buffer), Request: r}, nil
}

type recorder struct {
	bytes.Buffer
	header http.Header
	code   int
}

func (w *recorder) Header() http.Header  { return w.header }
func (w *recorder) WriteHeader(code int) { w.code = code }
