package reconciles

import (
	"fmt"
	"slices"
	"strings"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

// Observer is notified of the reconciles of a manager. A key begins with the name of its controller.
type Observer interface {
	Reconciling(key string)
	Failed(key string, err error)
	Panicked(text string)
}

// Logger returns a logger for a manager, which writes to next and reports to an observer.
func Logger(next *zap.Logger, to Observer) *zap.Logger {
	return zap.New(zapcore.NewTee(next.Core(), &reconcileLog{to: to}))
}

// reconcileLog is a log destination that tells an observer about the reconciles, errors and panics of a manager.
type reconcileLog struct {
	to              Observer
	controller, key string
}

func (l *reconcileLog) Enabled(zapcore.Level) bool { return true }

func (l *reconcileLog) Sync() error { return nil }

func (l *reconcileLog) With(fields []zapcore.Field) zapcore.Core {
	next := *l
	for _, f := range fields {
		switch f.Key {
		case "controller":
			next.controller = f.String
		case "key":
			next.key = f.String
		}
	}
	return &next
}

func (l *reconcileLog) Check(e zapcore.Entry, checked *zapcore.CheckedEntry) *zapcore.CheckedEntry {
	return checked.AddCore(e, l)
}

func (l *reconcileLog) Write(e zapcore.Entry, fields []zapcore.Field) error {
	key := l.controller + " " + l.key
	has := func(name string) bool {
		return slices.ContainsFunc(fields, func(f zapcore.Field) bool { return f.Key == name })
	}
	switch {
	case !has("trigger") && !has("stack"): // the reconciler's own record, whatever its message is
	case e.Message == "reconcile":
		l.to.Reconciling(key)
	case e.Message == "reconcile failed":
		for _, f := range fields {
			if err, ok := f.Interface.(error); ok && strings.HasPrefix(err.Error(), "reconcile of "+l.key+" panicked") {
				l.to.Panicked(err.Error())
			} else if ok {
				l.to.Failed(key, err)
			}
		}
	case e.Level == zapcore.ErrorLevel && strings.HasSuffix(e.Message, " panicked"):
		values := zapcore.NewMapObjectEncoder()
		for _, f := range fields {
			f.AddTo(values)
		}
		l.to.Panicked(fmt.Sprintf("%s: %v\n%v", e.Message, values.Fields["panic"], values.Fields["stack"]))
	}
	return nil
}
