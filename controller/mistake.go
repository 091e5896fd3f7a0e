package controller

import (
	"context"
	"fmt"
	"log"
	"reflect"
	goruntime "runtime"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/workloop"
)

// reportMistake logs a misuse of this package where no error can be returned. Without a logger it uses the standard one: the application
// would otherwise do nothing, with no explanation.
func reportMistake(logger *zap.Logger, format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !workloop.Silent(logger) {
		logger.Warn(text)
	} else {
		log.Print("keelson: " + text)
	}
}

// isBuiltinReconciler reports whether r is one of this module's built-in reconcilers. Many return their delay together with any error, and
// intend the back-off to replace it. An application could do nothing about a warning for them.
func isBuiltinReconciler(r Reconciler) bool {
	t := reflect.TypeOf(r)
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	path := t.PkgPath()
	if f, ok := r.(ReconcilerFunc); ok && f != nil {
		path = goruntime.FuncForPC(reflect.ValueOf(f).Pointer()).Name()
	}
	path, ours := strings.CutPrefix(path, "github.com/keelson-dev/keelson/")
	if !ours || strings.Contains(path, "_test") {
		return false
	}
	under := func(dir string) bool { return strings.HasPrefix(path, dir) }
	return slices.ContainsFunc([]string{"controller/", "internal/plane/", "internal/unit/"}, under)
}

// unknownIndex reports, once per name, a lookup in an index that was never added.
func (i *informer) unknownIndex(name string) {
	if _, reported := i.unknown.LoadOrStore(name, nil); !reported {
		reportMistake(i.logger, "the informer of %s has no index %q, so ByIndex finds nothing: call AddIndex first", i.kind, name)
	}
}

// maxIndexComparisons bounds the cost of an index that several controllers add.
const maxIndexComparisons = 100

// compareIndex reports a mistake if a function that was given for an existing index yields different values than the index has. Functions
// cannot be compared, so it compares their results for the first objects.
func (i *informer) compareIndex(name string, first, second func(kind.Instance) []string) {
	left := maxIndexComparisons
	i.onChange(func(_, obj kind.Instance) {
		if obj == nil || left == 0 {
			return
		}
		left--
		if have, want := slices.Sorted(slices.Values(first(obj))), slices.Sorted(slices.Values(second(obj))); !reflect.DeepEqual(have, want) {
			left = 0
			reportMistake(i.logger, "the index %q of %s was added twice with different functions, and the second is ignored: %s is indexed under %q, not %q; use another name",
				name, i.kind, display(KeyOf(obj)), have, want)
		}
	})
}

// syncWithin returns an error that names the informers that have not synced within the timeout, with the reason for each.
func syncWithin(ctx context.Context, informers []*informer, timeout time.Duration) (err error) {
	limited, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for _, i := range informers {
		if late := i.wait(limited); late != nil && ctx.Err() == nil {
			if err == nil {
				err = fmt.Errorf("manager: caches did not sync within CacheSyncTimeout (%v): %w", timeout, late)
			} else {
				err = fmt.Errorf("%w; %w", err, late)
			}
		}
	}
	return err
}
