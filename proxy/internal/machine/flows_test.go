package machine

import (
	"errors"
	"net/netip"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/proxy"
)

func TestDeletionOfStaleFlowsIsRetried(t *testing.T) {
	flowTo := func(backend string) proxy.Flow { return proxy.Flow{Backend: netip.MustParseAddrPort(backend)} }
	first, second, current := flowTo("10.0.0.1:53"), flowTo("10.0.0.2:53"), flowTo("10.0.0.3:53")
	kernel, failure, calls := []proxy.Flow{first, second, current}, errors.New("interrupted"), 0
	s := StaleFlows{Logger: zap.NewNop(), Forget: func(stale func(proxy.Flow) bool) error {
		if calls++; failure == nil {
			kernel = slices.DeleteFunc(kernel, stale)
		}
		return failure
	}}
	s.Delete(func(f proxy.Flow) bool { return f == first })
	s.Delete(func(f proxy.Flow) bool { return f == second })

	failure = nil
	s.Delete(nil)
	require.Equal(t, []proxy.Flow{current}, kernel)
	s.Delete(nil)
	require.Equal(t, 3, calls, "nothing is left to retry")
}
