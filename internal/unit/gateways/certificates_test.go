package gateways

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/unit/gatewayapi"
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

func TestACertificateThatHasExpiredIsNoLongerDue(t *testing.T) {
	due := gatewayapi.CertificateTrouble{User: "edge", Host: "a", Name: "tls.pem", State: gatewayapi.CertificateDue}
	expired, elsewhere := due, due
	expired.State, elsewhere.Host = gatewayapi.CertificateInvalid, "b"

	var kept certificateTroubles
	now := time.Now()
	kept.add("edge", []gatewayapi.CertificateTrouble{elsewhere}, now)
	for _, report := range [][]gatewayapi.CertificateTrouble{{due}, {expired}, {due}, {expired, due}} {
		kept.add("edge", report, now)
		require.ElementsMatch(t, append(report, elsewhere), kept.current(now))
	}
}
