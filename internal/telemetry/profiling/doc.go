// Package profiling serves /debug/pprof for "go tool pprof" and "go tool trace". It exists because importing net/http/pprof
// would add unprotected handlers to the application's http.DefaultServeMux. The command line is not served.
package profiling
