package logging

import (
	"context"
	"log/slog"
	"slices"
	"strconv"
)

// handler precedes the handler that writes the records. It keeps their keys unique, and gives a context to those that have none.
type handler struct {
	next slog.Handler
	ctx  context.Context
	used keys // in the innermost group
}

func newHandler(ctx context.Context, next slog.Handler) handler {
	return handler{next: next, ctx: ctx, used: reserved(slog.TimeKey, slog.LevelKey, slog.MessageKey, slog.SourceKey)}
}

// orOwn replaces the context that slog passes for a method such as Info.
func (h handler) orOwn(ctx context.Context) context.Context {
	if ctx == nil || ctx == context.Background() {
		return h.ctx
	}
	return ctx
}

func (h handler) Enabled(ctx context.Context, level slog.Level) bool {
	return h.next.Enabled(h.orOwn(ctx), level)
}

func (h handler) WithAttrs(attrs []slog.Attr) slog.Handler { return h.with(attrs) }

func (h handler) with(attrs []slog.Attr) handler {
	h.used = slices.Clip(h.used)
	if attrs = h.used.add(attrs); len(attrs) > 0 {
		h.next = h.next.WithAttrs(attrs)
	}
	return h
}

func (h handler) WithGroup(name string) slog.Handler { return h.withGroup(name) }

func (h handler) withGroup(name string) handler {
	if name == "" {
		return h
	}
	name, _ = h.used.free(slog.Attr{Key: name})
	return handler{next: h.next.WithGroup(name), ctx: h.ctx}
}

func (h handler) Handle(ctx context.Context, given slog.Record) error {
	record := slog.NewRecord(given.Time, given.Level, given.Message, given.PC)
	used := slices.Clip(h.used)
	record.AddAttrs(used.add(slices.Collect(given.Attrs))...)
	return h.next.Handle(h.orOwn(ctx), record)
}

// keys has the attributes that a record has so far in one group.
type keys []slog.Attr

// reserved returns the keys that a later handler or an encoder writes. Their values equal no other.
func reserved(names ...string) keys {
	used := make(keys, len(names))
	for i, name := range names {
		used[i].Key = name
	}
	return used
}

// add returns attrs with unique keys, and records them. It drops only an attribute that the record already has.
func (k *keys) add(attrs []slog.Attr) []slog.Attr {
	unique := make([]slog.Attr, 0, len(attrs))
	for _, attr := range attrs {
		attr.Value = attr.Value.Resolve()
		if attr.Value.Kind() == slog.KindGroup {
			if attr.Key == "" { // handlers inline it
				unique = append(unique, k.add(attr.Value.Group())...)
				continue
			}
			attr.Value = slog.GroupValue(new(keys).add(attr.Value.Group())...)
		}
		if attr.Key == "" && attr.Value.Any() == nil { // handlers ignore it
			continue
		}

		var repeated bool
		if attr.Key, repeated = k.free(attr); !repeated {
			unique, *k = append(unique, attr), append(*k, attr)
		}
	}
	return unique
}

// free returns the first of KEY, KEY_2, KEY_3 and so on that is unused, and whether one before it has the same value.
func (k *keys) free(attr slog.Attr) (key string, repeated bool) {
	key = attr.Key
	for n := 2; ; n++ {
		at := slices.IndexFunc(*k, func(used slog.Attr) bool { return used.Key == key })
		if at < 0 {
			return key, repeated
		}
		repeated = repeated || sameValue((*k)[at].Value, attr.Value)
		key = attr.Key + "_" + strconv.Itoa(n)
	}
}

// sameValue compares only plain values, since Value.Equal panics for a slice or a map.
func sameValue(a, b slog.Value) bool {
	return a.Kind() != slog.KindAny && a.Kind() != slog.KindGroup && a.Equal(b)
}
