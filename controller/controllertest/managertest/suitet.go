package managertest

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
)

// suiteT stands in for the test of a Suite's control plane, with the methods that a control plane and its loggers call. TestMain has no
// testing.T, and Ginkgo runs specs in goroutines from which one must not be stopped.
type suiteT struct {
	testing.TB // nil
	run        *suiteRun

	mu       sync.Mutex
	cleanups []func()
}

// fatalError is the panic of Fatalf. Suite.Attach returns it, and Ginkgo fails the spec with it.
type fatalError struct{ error }

func (t *suiteT) Helper()                  {}
func (t *suiteT) Name() string             { return "suite" }
func (t *suiteT) Context() context.Context { return context.Background() }
func (t *suiteT) Failed() bool             { return t.run.failed.Load() }
func (t *suiteT) Fatal(args ...any)        { t.Fatalf("%s", fmt.Sprint(args...)) }
func (t *suiteT) Log(args ...any)          { t.Logf("%s", fmt.Sprint(args...)) }

// Fail ends the process in Suite.Main, because most TestMain functions end with os.Exit, after which nothing can change the exit code.
func (t *suiteT) Fail() {
	if t.run.t == nil {
		os.Exit(1)
	}
	t.run.failed.Store(true)
}

func (t *suiteT) Logf(format string, args ...any) {
	if t.run.t != nil {
		t.run.t.Logf(format, args...)
		return
	}
	fmt.Fprintln(os.Stderr, strings.TrimSpace(fmt.Sprintf(format, args...)))
}

func (t *suiteT) Errorf(format string, args ...any) {
	fmt.Fprintf(os.Stderr, format+"\n", args...) // a subtest that passes hides its log
	t.Fail()
}

func (t *suiteT) Fatalf(format string, args ...any) { panic(fatalError{fmt.Errorf(format, args...)}) }

func (t *suiteT) Cleanup(f func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.cleanups = append(t.cleanups, f)
}

// end calls the cleanups, the latest first.
func (t *suiteT) end() {
	t.mu.Lock()
	cleanups := t.cleanups
	t.cleanups = nil
	t.mu.Unlock()
	for _, f := range slices.Backward(cleanups) {
		f()
	}
}
