// Package bugcorpus holds no code. Its test measures controllertest.Explore on small controllers with one bug each, written after
// public bug reports, and on their corrected twins. Explore must find every bug, and nothing in any twin:
//
//	KEELSON_LONG_TESTS=1 go test ./internal/tests/bugcorpus        # a sample
//	KEELSON_LONG_TESTS=1 go test ./internal/tests/bugcorpus -all   # all of them; add -v for the reports
//
// Each controller models the mechanism of its report, not the reported operator. The eleven that are named after Sieve's test plans
// are those that kamera replays (github.com/sieve-project/sieve, github.com/tgoodwin/kamera).
package bugcorpus
