package gateway

import (
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOrdinaryHeadersNeedNoAllocation(t *testing.T) {
	r := &http.Request{Header: http.Header{"Accept": {"*/*"}, "Cookie": {"a=1"}, "Connection": {"keep-alive, Upgrade"}}}
	require.Zero(t, testing.AllocsPerRun(100, func() {
		out := withoutHiddenHeaders(r)
		removeUntrusted(out.Header)
		removeShadowedTrailers(out.Trailer, r.Header)
		applyRewrite(out, r.Header, func(*http.Request) {})
	}))
}
