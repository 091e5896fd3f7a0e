package main

import (
	"strings"
	"testing"
)

func TestTargetPortIsTheSecurePort(t *testing.T) {
	s := serve(t)
	port := strings.TrimPrefix(s.url, "https://127.0.0.1:")
	s.check(t, step{Do: "GET /api/v1/namespaces/default/services/kubernetes", Has: []string{`"port":443`, `"targetPort":` + port}})
}
