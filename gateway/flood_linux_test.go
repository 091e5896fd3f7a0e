package gateway_test

import (
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/gateway"
)

func TestAFloodLeavesFileDescriptorsForTheAPI(t *testing.T) {
	var limit syscall.Rlimit
	require.NoError(t, syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit))
	require.NoError(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Cur: 1024, Max: limit.Max}))
	defer func() { require.NoError(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &limit)) }()
	inService(t, func(t *testing.T, s *service) {
		server := runSmallServer(t, s, gateway.Define(apps, routeToWeb), gateway.ServerConfig{Address: ":80", MetricsAddress: ":9000"})
		clients, probes := server.flood(1000, "web:80", "", ""), server.flood(100, "web:9000", "", "")
		time.Sleep(10 * time.Second)
		require.Equal(t, []int{256, 16}, []int{countOpen(clients), countOpen(probes)})
	})
}
