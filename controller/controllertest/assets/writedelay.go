package main

import (
	"fmt"
	"net/http"
	"time"

	"github.com/keelson-dev/keelson/controller/controllertest/internal/latency"
)

const (
	// writeDelayVariable is the environment variable that overrides defaultWriteDelay.
	writeDelayVariable = "KEELSON_WRITE_DELAY"
	defaultWriteDelay  = latency.Write
)

// parseWriteDelay parses a value of writeDelayVariable.
func parseWriteDelay(value string) (time.Duration, error) {
	if value == "" {
		return defaultWriteDelay, nil
	}
	delay, err := time.ParseDuration(value)
	if err != nil || delay < 0 {
		return 0, fmt.Errorf("%s is %q: want a duration such as 10ms, or 0 for no delay", writeDelayVariable, value)
	}
	return delay, nil
}

// delayWrites makes each write, and a list that follows one closely, wait before next handles it.
func delayWrites(next http.Handler, delay time.Duration) http.Handler {
	if delay == 0 {
		return next
	}
	pacer := &latency.Pacer{Delay: delay, Sleep: time.Sleep}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		pacer.Wait(r)
		next.ServeHTTP(w, r)
	})
}
