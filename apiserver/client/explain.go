package client

import (
	"context"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// Explanation is the way that a request takes through a server: who allowed it, what each step made of the object, and who refused it.
type Explanation struct {
	Steps  []Step
	Object kind.Instance // what would be answered; nil when the request is refused
	Err    error         // why it is refused; nil when it is not
}

// Step is one that had something to say or to change.
type Step struct {
	Stage   string   // authorize, request (what an update changes), default, mutate, prepare or validate
	By      string   // the admission plugin; empty for the server itself
	Text    string   // why, or what the plugin noted; may be empty
	Changes []Change // of the object
	Err     error    // the refusal
}

// Explainer is implemented by clients that can tell what a request would do.
type Explainer interface {
	Explain(ctx context.Context, req *Request) (*Explanation, error)
}

// Explain carries a request out as a dry run, whatever it says itself, and tells its way. That it would be refused is part of the answer and
// no error. A client that is no [Explainer] gives ErrNotHere.
//
//	e, err := client.Explain(ctx, c, pods.CreateRequest(pod))
//	for _, step := range e.Steps {
//		fmt.Println(step.Stage, step.By, step.Text, step.Changes)
//	}
func Explain(ctx context.Context, c Client, req *Request) (*Explanation, error) {
	e, ok := c.(Explainer)
	if !ok {
		return nil, ErrNotHere
	}
	return e.Explain(ctx, req)
}
