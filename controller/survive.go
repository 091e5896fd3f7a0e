package controller

import (
	"log"
	"runtime/debug"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// survive calls a user-supplied function with an object, and reports its panic. The panic would otherwise crash the process, including any
// control plane that runs in it.
func (i *informer) survive(what string, obj kind.Instance, f func()) {
	defer func() {
		p := recover()
		if p == nil {
			return
		}
		if !i.logger.Core().Enabled(zapcore.ErrorLevel) { // an unnoticed panic is worse than a crash
			log.Printf("keelson: %s of %s panicked over %s: %v\n%s", what, i.kind, display(KeyOf(obj)), p, debug.Stack())
			return
		}
		i.logger.Error(what+" panicked", zap.String("key", display(KeyOf(obj))), zap.Any("panic", p), zap.ByteString("stack", debug.Stack()))
	}()
	f()
}
