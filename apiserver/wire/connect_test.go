package wire_test

import (
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/wire"
)

func TestLogStreamIsRejectedOnlyWithItsGateOff(t *testing.T) {
	const log = "/api/v1/namespaces/x/pods/p/log"
	off := handler(t, &fake{}, func(c *wire.Config) { c.FeatureGates = map[string]bool{"PodLogsQuerySplitStreams": false} })
	w := ask(off, "GET", log+"?stream=Stderr", "")
	require.Equal(t, http.StatusUnprocessableEntity, w.Code)
	require.Contains(t, w.Body.String(), "stream: Forbidden: may not be specified")

	// These are valid, and the test has no nodes.
	require.Equal(t, http.StatusServiceUnavailable, ask(off, "GET", log, "").Code)
	require.Equal(t, http.StatusServiceUnavailable, ask(handler(t, &fake{}), "GET", log+"?stream=Stderr", "").Code)
}
