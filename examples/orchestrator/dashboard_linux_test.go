package main

import (
	"crypto/tls"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestDashboard(t *testing.T) {
	m := newMachine(t)
	p := m.start("--dashboard", "127.0.0.1:0", "-v")
	printed := regexp.MustCompile(`the dashboard is at (\S+)\n  log in with .* in (\S+)\n`).FindStringSubmatch(p.out.String())
	require.NotNil(t, printed)
	address, path := printed[1], printed[2]
	token, err := os.ReadFile(path)
	require.NoError(t, err)
	info, err := os.Stat(path)
	require.NoError(t, err)
	require.Equal(t, os.FileMode(0o600), info.Mode())

	jar, err := cookiejar.New(nil)
	require.NoError(t, err)
	browser := &http.Client{Jar: jar}
	defer browser.CloseIdleConnections()
	for query, want := range map[string]string{
		"?": "NoBackups", "?kind=namespaces": "kube-system", "?kind=namespaces&object=default&tab=History": "Created",
	} {
		response, err := browser.PostForm(address+query, url.Values{"token": {string(token)}})
		require.NoError(t, err)
		page, err := io.ReadAll(response.Body)
		require.NoError(t, err)
		require.NoError(t, response.Body.Close())
		require.Equal(t, http.StatusOK, response.StatusCode)
		require.Contains(t, string(page), want)
	}

	api := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "https://"+p.url()+"/api/v1/secrets", nil)
	require.NoError(t, err)
	request.Header.Set("Authorization", "Bearer "+strings.TrimSpace(string(token)))
	response, err := api.Do(request)
	require.NoError(t, err)
	require.NoError(t, response.Body.Close())
	require.Equal(t, http.StatusUnauthorized, response.StatusCode, "the API server does not hide the values of Secrets")

	require.NoError(t, p.signal(syscall.SIGTERM))
	require.NoFileExists(t, path)
	require.NotContains(t, p.out.String(), strings.TrimSpace(string(token)))
}
