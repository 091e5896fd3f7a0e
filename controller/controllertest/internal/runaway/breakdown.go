package runaway

import (
	"context"
	"errors"
	"fmt"
)

// Breakdown records why a test can stop waiting: a component that it runs has exited with an error, or an object is written endlessly.
// Create one with [NewBreakdown].
type Breakdown struct {
	ctx  context.Context // canceled at the breakdown, with the reason as its cause
	fail context.CancelCauseFunc
	told bool // the cause has been reported to the test
}

// NewBreakdown returns a Breakdown for a test in which nothing has failed yet.
func NewBreakdown(ctx context.Context) *Breakdown {
	b := &Breakdown{}
	b.ctx, b.fail = context.WithCancelCause(ctx)
	return b
}

// Detector is like New, and reports to this Breakdown.
func (b *Breakdown) Detector(spare string) *Detector { return New(spare, b.fail) }

// Run runs a named component. An error before ctx is canceled causes the breakdown.
func (b *Breakdown) Run(ctx context.Context, name string, run func(context.Context) error) error {
	err := run(ctx)
	if err != nil && ctx.Err() == nil {
		b.fail(fmt.Errorf("%s has ended: %w", name, err))
	}
	return err
}

// Context returns a context that is canceled at the breakdown.
func (b *Breakdown) Context() context.Context { return b.ctx }

// Tell returns the cause of the breakdown for the test to fail with, or nil.
func (b *Breakdown) Tell() error {
	err := context.Cause(b.ctx)
	b.told = b.told || err != nil
	return err
}

// End is called at the end of the test. It returns the [*Error] that has not been reported to the test, if any. A component that has exited
// with an error reports that itself.
func (b *Breakdown) End() error {
	defer b.fail(nil)
	if err := new(Error); !b.told && errors.As(context.Cause(b.ctx), &err) {
		return err
	}
	return nil
}
