// Package operators holds no code. Its test measures managertest.Operator on six small operators, in which one bug at a time is
// switched on. The corrected twin of a bug is its operator with none. Every bug must be found, and nothing in any twin:
//
//	KEELSON_LONG_TESTS=1 go test ./internal/tests/bugcorpus/operators        # a sample
//	KEELSON_LONG_TESTS=1 go test ./internal/tests/bugcorpus/operators -all   # all of them; add -v for the reports
//
// Each bug models the mechanism of its public report, not the reported operator. All bugs of an operator are explored with the same
// sample, without assertions. To save time, a bug is looked for only in the class that finds it; -budget 2m searches all classes instead.
package operators
