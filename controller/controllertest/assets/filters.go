package main

import (
	"encoding/json"
	"math/rand/v2"
	"net/http"
	"path"
	"runtime"
	"strconv"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/validation/field"
)

// filterFlags are implemented by an HTTP handler in front of the cluster.
type filterFlags struct {
	hsts                  *[]string
	goaway                float64
	watchSeconds          uint
	profiling, contention bool
}

func (f *filterFlags) declare(o options) {
	f.hsts = o.list("strict-transport-security-directives", "the directives of the Strict-Transport-Security header")
	o.Float64Var(&f.goaway, "goaway-chance", 0, "the fraction of HTTP/2 requests after which the connection is closed")
	o.UintVar(&f.watchSeconds, "min-request-timeout", 0, "watches without a timeout end after one to two times this many seconds")
	o.BoolVar(&f.profiling, "profiling", true, "serve /debug/pprof/")
	o.BoolVar(&f.contention, "contention-profiling", false, "record the block profile")
}

func (f *filterFlags) wrap(next http.Handler, gates map[string]bool) http.Handler {
	if f.profiling && f.contention {
		runtime.SetBlockProfileRate(1)
	}
	compression, watchList := gates["APIResponseCompression"], gates["WatchList"]
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if len(*f.hsts) > 0 {
			w.Header().Set("Strict-Transport-Security", strings.Join(*f.hsts, "; "))
		}
		if r.ProtoMajor == 2 && rand.Float64() < f.goaway {
			w.Header().Set("Connection", "close")
		}
		if !compression {
			r.Header.Del("Accept-Encoding")
		}
		if strings.Contains(r.URL.RawQuery, "watch=") {
			q := r.URL.Query()
			if !watchList && q.Has("sendInitialEvents") {
				rejectWatchList(w)
				return
			}
			if watch, _ := strconv.ParseBool(q.Get("watch")); watch && f.watchSeconds > 0 && !q.Has("timeoutSeconds") {
				r.URL.RawQuery += "&timeoutSeconds=" + strconv.Itoa(int(f.watchSeconds+rand.N(f.watchSeconds)))
			}
		}
		if !f.profiling && strings.HasPrefix(path.Clean(r.URL.Path)+"/", "/debug/pprof/") {
			r.URL.Path, r.URL.RawPath = "/debug/pprof/disabled", "" // it is authorized, and then not found
		}
		next.ServeHTTP(w, r)
	})
}

func rejectWatchList(w http.ResponseWriter) {
	status := apierrors.NewInvalid(schema.GroupKind{Group: metav1.GroupName, Kind: "ListOptions"}, "", field.ErrorList{
		field.Forbidden(field.NewPath("sendInitialEvents"), "sendInitialEvents is forbidden for watch unless the WatchList feature gate is enabled"),
	}).Status()
	status.APIVersion, status.Kind = "v1", "Status"
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(int(status.Code))
	_ = json.NewEncoder(w).Encode(status) // fails only if the client has disconnected
}
