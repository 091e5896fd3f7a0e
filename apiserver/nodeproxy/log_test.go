package nodeproxy_test

import (
	"io"
	"net/http"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestLogResponses(t *testing.T) {
	_, front := proxyTo(t, func(w http.ResponseWriter, r *http.Request) {
		if code, err := strconv.Atoi(r.URL.Query().Get("tailLines")); err == nil {
			http.Error(w, "why", code)
			return
		}
		w.Header().Set("Content-Type", "text/html")
		w.Header().Set("Set-Cookie", "a=b")
		_, _ = io.WriteString(w, r.URL.RawQuery+r.Header.Get("Range"))
	})
	got, header := fetch(t, front, "/log?stream=Stderr", "Range", "bytes=1-")
	require.Equal(t, "200 stream=Stderr", got)
	require.Equal(t, "text/plain", header.Get("Content-Type"))
	require.Empty(t, header.Get("Set-Cookie"))
	for query, want := range map[string]string{
		"tailLines=400":            "400 why",
		"tailLines=403":            "403 why\n ( pods/log p)",
		"tailLines=404":            "404 the server could not find the requested resource ( pods/log p)",
		"tailLines=500":            "500 Internal error occurred: why\n",
		"tailLines=-1&container=z": `422 PodLogOptions "p" is invalid: tailLines: Invalid value: -1: must be greater than or equal to 0`,
	} {
		got, _ := fetch(t, front, "/log?"+query)
		require.Equal(t, want, got, query)
	}
}

func TestFollowedLogOverWebSocket(t *testing.T) {
	ended := make(chan struct{})
	_, front := proxyTo(t, func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.WriteString(w, "one\n")
		_ = http.NewResponseController(w).Flush()
		<-r.Context().Done()
		ended <- struct{}{}
	})
	for protocol, want := range map[string]string{"binary.k8s.io": "one\n", "base64.binary.k8s.io": "b25lCg=="} {
		socket := dial(t, front, "/log?follow=true", protocol)
		require.Equal(t, want, next(t, socket))
		require.NoError(t, socket.CloseNow())
		<-ended
	}
}

func TestBrokenLogIsAnError(t *testing.T) {
	_, front := proxyTo(t, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Length", "100")
		_, _ = io.WriteString(w, "one\n")
	})
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, front.URL+"/log", nil)
	require.NoError(t, err)
	resp, err := front.Client().Do(req)
	require.NoError(t, err)
	defer func() { _ = resp.Body.Close() }()
	_, err = io.ReadAll(resp.Body)
	require.ErrorIs(t, err, io.ErrUnexpectedEOF)
}
