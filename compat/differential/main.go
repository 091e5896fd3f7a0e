package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/keelson-dev/keelson/compat/oracle"
	"github.com/keelson-dev/keelson/internal/files"
)

// options are the command's flags.
type options struct {
	reference, etcd, keelson string
	testdata, findings       string
	cases                    string
	family, resource         string
	seed, n, restart         uint64
	workers, shrink          int
	duration                 time.Duration
	replay, record, open     bool
	coverage, fake           bool
}

func main() {
	var o options
	flag.StringVar(&o.reference, "kube-apiserver", "", "the reference kube-apiserver binary")
	flag.StringVar(&o.etcd, "etcd", "", "the etcd binary for the reference")
	flag.StringVar(&o.keelson, "keelson", "", "Keelson's kube-apiserver binary (default: build it)")
	flag.BoolVar(&o.fake, "fake", false, "compare the server of a strict fake client, in place of Keelson's binary")
	flag.StringVar(&o.testdata, "testdata", "oracle/testdata", "the oracle's testdata directory")
	flag.StringVar(&o.findings, "findings", "", "the file that collects shrunk differences")
	flag.StringVar(&o.cases, "cases", "", "send the steps of the cases in this file, instead of generated sequences")
	flag.StringVar(&o.family, "family", "", "run only the families that match this regular expression")
	flag.StringVar(&o.resource, "resource", "", "use only the built-in resources that match this regular expression")
	flag.Uint64Var(&o.seed, "seed", 1, "the first seed")
	flag.Uint64Var(&o.n, "n", 1000, "the number of sequences")
	flag.Uint64Var(&o.restart, "restart", 20000, "restart the servers after this many sequences")
	flag.IntVar(&o.workers, "workers", 16, "the number of concurrent sequences")
	flag.IntVar(&o.shrink, "shrink", 30, "the maximum number of runs that shrink one difference")
	flag.DurationVar(&o.duration, "for", 0, "start no more sequences after this time")
	flag.BoolVar(&o.replay, "replay", false, "check the findings against Keelson alone")
	flag.BoolVar(&o.record, "record", false, "with -replay: move fixed findings to the oracle")
	flag.BoolVar(&o.open, "open", false, "with -record: also move the remaining findings, marked as open")
	flag.BoolVar(&o.coverage, "coverage", false, "print the coverage of each resource and verb")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	differences, err := run(ctx, o)
	stop()
	os.Exit(exitStatus(os.Stderr, o, differences, err))
}

// statusDifferent is the exit status of a complete run that found differences. A panic or a bad flag exits with 2.
const statusDifferent = 3

// exitStatus reports the outcome of a run. A failure takes precedence over the differences that were found before it.
func exitStatus(w io.Writer, o options, differences int, err error) int {
	switch {
	case err != nil:
		fmt.Fprintln(w, "differential:", err)
		return 1
	case differences > 0:
		fmt.Fprintf(w, "differential: %d differences are neither intended nor open: see %s\n", differences, o.findings)
		return statusDifferent
	}
	return 0
}

// run returns the number of differences that the oracle does not list.
func run(ctx context.Context, o options) (differences int, err error) {
	lacksPrerequisite := (o.record && !o.replay) || (o.open && !o.record)
	switch {
	case o.findings == "":
		return 0, errors.New("-findings is required")
	case !o.replay && (o.reference == "" || o.etcd == ""):
		return 0, errors.New("-kube-apiserver and -etcd are required without -replay")
	case lacksPrerequisite:
		return 0, errors.New("-open requires -record, which requires -replay")
	case o.fake && (o.replay || o.keelson != ""):
		return 0, errors.New("-fake excludes -replay and -keelson")
	case o.workers < 1 || o.restart < 1:
		return 0, errors.New("-workers and -restart must be positive")
	}
	dir, err := os.MkdirTemp("", "differential")
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, files.RemoveAll(dir)) }()
	if o.keelson == "" && !o.fake {
		if o.keelson, err = oracle.BuildKeelson(ctx, "..", dir); err != nil {
			return 0, err
		}
	}
	if o.replay {
		return replay(ctx, o, dir)
	}
	return search(ctx, o, dir)
}

// startAPIServer starts Keelson or the reference with the flags that both get, followed by extra.
func startAPIServer(ctx context.Context, program, parent, etcd string, extra ...string) (*oracle.Process, error) {
	dir, err := os.MkdirTemp(parent, "apiserver")
	if err != nil {
		return nil, err
	}
	return oracle.StartAPIServer(ctx, program, dir, append(oracle.SequenceFlags(etcd), extra...)...)
}
