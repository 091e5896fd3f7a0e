package gateways

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/agentapi/gatewayapi"
)

func TestCertificateTroublesAreBoundedAndExpire(t *testing.T) {
	var report []gatewayapi.CertificateTrouble
	for i := range 2 * gatewayapi.MaxCertificateTroubles {
		report = append(report, gatewayapi.CertificateTrouble{Name: fmt.Sprint(i), Detail: strings.Repeat("x", 2*maxTroubleBytes)})
	}
	var kept certificateTroubles
	start := time.Now()
	kept.add("first", report, start)
	require.Len(t, kept.current(start), gatewayapi.MaxCertificateTroubles)
	require.Len(t, kept.current(start)[0].Detail, maxTroubleBytes)

	for i := range maxTroubles {
		kept.add(fmt.Sprint("user-", i), report, start)
	}
	require.Len(t, kept.current(start), maxTroubles)

	kept.add("first", report[:1], start.Add(time.Second))
	require.Len(t, kept.current(start.Add(gatewayapi.Timeout+time.Second)), 1, "a known trouble is renewed at the limit too")
}
