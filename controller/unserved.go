package controller

import (
	"context"
	"fmt"
	"reflect"
	"strings"
	"time"

	"go.uber.org/zap"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// unservedWait is how long a manager waits for a built-in kind that the server lacks. A server that is starting may lack one briefly.
const unservedWait = 10 * time.Second

// builtIn reports whether k is one of Kubernetes' own kinds. Unlike a custom kind, a running server does not acquire it.
func builtIn(k *kind.Kind) bool {
	t := reflect.TypeOf(k.New())
	return t.Kind() == reflect.Pointer && strings.HasPrefix(t.Elem().PkgPath(), "k8s.io/api/")
}

// unserved reports whether the informer has never synced, and its last attempt has found that the server lacks the kind.
func (i *informer) unserved() bool {
	select {
	case <-i.synced:
		return false
	default:
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	return apierrors.IsNotFound(i.failure)
}

// showEmpty makes the view complete and empty after an attempt that has found that the server lacks the kind. It reports whether it did.
// A kind that has been served keeps its view: a proxy in front of a server that is down can also respond with 404.
func (i *informer) showEmpty(opened bool, err error) bool {
	absent := i.emptyIfUnserved && !opened && !i.served.Load() && apierrors.IsNotFound(err)
	if absent && !i.absent.Swap(true) {
		i.logger.Warn("the server does not serve this API: continuing as if it had no such objects",
			zap.String("apiVersion", i.kind.APIVersion()))
		i.cache.replace(nil, 0, nil)
		i.cache.nudge()
	}
	return absent
}

// noteServed undoes showEmpty, once a stream is open.
func (i *informer) noteServed() {
	i.served.Store(true)
	if i.absent.Swap(false) {
		i.logger.Info("the server now serves this API")
	}
}

// requireServed returns an error once the server has lacked the kind of one of the informers for unservedWait.
func requireServed(ctx context.Context, informers []*informer) error {
	for _, i := range informers {
		for lacked := false; ; lacked = i.unserved() {
			limited, cancel := context.WithTimeout(ctx, unservedWait/2)
			err := i.wait(limited)
			cancel()
			if err == nil || ctx.Err() != nil {
				break
			}
			if lacked && i.unserved() {
				return fmt.Errorf("manager: the server does not serve %s of %s: use a Kubernetes version that has this API, "+
					"or add the controllers that need it in Manager.Optionally", i.kind.Name, i.kind.APIVersion())
			}
		}
	}
	return nil
}
