package profiling

import (
	"cmp"
	"fmt"
	"io"
	"net/http"
	"runtime"
	"runtime/pprof"
	"runtime/trace"
	"strconv"
	"time"
)

// Serve responds with the named profile, or with the list of profiles if name is empty. The caller authorizes the request.
func Serve(w http.ResponseWriter, r *http.Request, name string) {
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set("Content-Type", "application/octet-stream")
	q := r.URL.Query()
	switch profile := pprof.Lookup(name); {
	case name == "":
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		for _, p := range pprof.Profiles() {
			_, _ = fmt.Fprintln(w, p.Name())
		}
		_, _ = io.WriteString(w, "profile\ntrace\n")
	case name == "profile":
		record(w, r, "30", pprof.StartCPUProfile, pprof.StopCPUProfile)
	case name == "trace":
		record(w, r, "1", trace.Start, trace.Stop)
	case profile == nil:
		http.Error(w, "unknown profile: see /debug/pprof/", http.StatusNotFound)
	case q.Has("seconds"):
		http.Error(w, "seconds is supported only for profile and trace: compare two profiles with pprof's -base", http.StatusBadRequest)
	default:
		debug, _ := strconv.Atoi(q.Get("debug")) // 0 is the binary format
		if debug != 0 {
			w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		}
		if name == "heap" && q.Get("gc") == "1" {
			runtime.GC()
		}
		_ = profile.WriteTo(w, debug) // fails only if the client has gone
	}
}

const maxSeconds = 600

// record runs a profiler of which the process has only one.
func record(w http.ResponseWriter, r *http.Request, defaultSeconds string, start func(io.Writer) error, stop func()) {
	seconds, err := strconv.ParseFloat(cmp.Or(r.URL.Query().Get("seconds"), defaultSeconds), 64)
	if valid := err == nil && seconds > 0 && seconds <= maxSeconds; !valid {
		http.Error(w, fmt.Sprintf("seconds: want a number above 0 and up to %d", maxSeconds), http.StatusBadRequest)
		return
	}
	if err := start(w); err != nil {
		http.Error(w, err.Error(), http.StatusConflict)
		return
	}
	defer stop()
	select {
	case <-r.Context().Done():
	case <-time.After(time.Duration(seconds * float64(time.Second))):
	}
}
