package logctx

import (
	"context"
	"slices"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

// Field attaches a context to a record, or to all records of a logger. zap's encoders print nothing for it.
func Field(ctx context.Context) zap.Field { return zap.Field{Type: zapcore.SkipType, Interface: ctx} }

// Of returns the context of the last Field among fields, or nil.
func Of(fields []zap.Field) context.Context {
	for _, field := range slices.Backward(fields) {
		if ctx, ok := field.Interface.(context.Context); ok && field.Type == zapcore.SkipType {
			return ctx
		}
	}
	return nil
}

// Scope returns the logger of a reconcile or a run, and the keys of the fields that it has. It is a function because most are never asked
// for their logger, and adding a field encodes it.
type Scope func() (log *zap.Logger, keys []string)

type scopeKey struct{}

// WithScope returns the context for a function of the application.
func WithScope(ctx context.Context, scope Scope) context.Context {
	return context.WithValue(ctx, scopeKey{}, scope)
}

// ScopeOf returns the scope of a context, or nil.
func ScopeOf(ctx context.Context) Scope {
	scope, _ := ctx.Value(scopeKey{}).(Scope)
	return scope
}
