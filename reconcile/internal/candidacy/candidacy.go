package candidacy

import (
	"context"
	"sync/atomic"
)

// Candidacy is what a loop declares about one term.
type Candidacy struct {
	Unfit        atomic.Bool // it resigns because of an unhealthy source
	CannotResign atomic.Bool // its LeadFunc has returned no resign function
}

type key struct{}

// New returns the context in which a loop campaigns for one term, and its Candidacy.
func New(ctx context.Context) (context.Context, *Candidacy) {
	c := new(Candidacy)
	return context.WithValue(ctx, key{}, c), c
}

// Of returns the Candidacy of a context from [New], or else one that declares nothing.
func Of(ctx context.Context) *Candidacy {
	if c, ok := ctx.Value(key{}).(*Candidacy); ok {
		return c
	}
	return new(Candidacy)
}
