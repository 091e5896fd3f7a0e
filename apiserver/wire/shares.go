package wire

import (
	"net/http"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/duplex"
	"github.com/keelson-dev/keelson/internal/conn/shares"
)

const (
	// listMemory is the memory that a list may hold between two writes: its next objects, encoded and compressed.
	listMemory = 1 << 20

	// pointerSize is the memory that a watch holds for each of its initial events.
	pointerSize = 8
)

// admit charges a request to its sender, or to the user whom an administrator impersonates. Health checks, and public requests without
// credentials, are charged to their connection.
func (h *Handler) admit(w *response, r *http.Request, sender, user authn.User) error {
	exempt := w.claim == nil || (!w.known && (!w.authenticated || w.segments[0] != "api"))
	if exempt {
		return nil
	}
	if sender.In(authn.GroupMasters) {
		sender = user
	}
	account, as := shares.AccountOf(sender), h.kindOfRequest(r, w.segments, sender)
	err := w.claim.Admit(account, as)
	if w.brief = err != nil && as == shares.Dialog; w.brief { // an agent must not be lost because watches have used up the budget
		err = w.claim.Admit(account, shares.Request)
	}
	return w.overLimit(err)
}

// kindOfRequest distinguishes streams from other requests.
func (h *Handler) kindOfRequest(r *http.Request, segments []string, sender authn.User) shares.Kind {
	p, ok := parseResource(segments)
	if !ok {
		return shares.Request
	}
	isWatch := p.watch || (p.name == "" && r.URL.RawQuery != "" && verbOf(r.Method, r.URL.Query(), true) == "watch")
	if isWatch {
		return shares.Watch
	}
	if p.subresource == duplex.DialSubresource && shares.IsGateway(sender) {
		return shares.GatewayDial
	}
	if streams(p.subresource) {
		return shares.Relay
	}
	if p.subresource == "" {
		return shares.Request
	}
	if k, ok := h.served.Load().kinds.ByResource(schema.GroupVersionResource{Group: p.group, Version: p.version, Resource: p.resource}); ok {
		switch handler, handled := k.Handlers[p.subresource]; {
		case isDialog(r, handler):
			return shares.Dialog
		case handled && (r.Method == http.MethodGet || r.Header.Get("Upgrade") != ""):
			return shares.Relay
		}
	}
	return shares.Request
}

// chargeInitialEvents charges a watch for the objects that it has selected, until release is called.
func (w *response) chargeInitialEvents(watcher client.Watcher) (release func(), err error) {
	var count int
	if initial, ok := watcher.(interface{ InitialEvents() int }); ok {
		count = initial.InitialEvents()
	}
	release, err = w.claim.Grow(int64(count) * pointerSize)
	return release, w.overLimit(err)
}

// reserve waits until the response to a read may be encoded. A write has its memory from the budget of requests, which other users wait for.
func reserve(w http.ResponseWriter, r *http.Request) error {
	if r.Method != http.MethodGet && r.Method != http.MethodHead {
		return nil
	}
	return claimOf(w).Reserve(r.Context())
}

// reserveFor is reserve for an object. An object that is known to be small does not wait, so that a client's heartbeats bypass its lists.
func reserveFor(w http.ResponseWriter, r *http.Request, obj kind.Instance) error {
	if sized, ok := obj.(interface{ Size() int }); claimOf(w) == nil || (ok && sized.Size() <= buffered) {
		return nil
	}
	return reserve(w, r)
}

// overLimit turns the error of a Claim, if there is one, into a 429.
func (w *response) overLimit(err error) error {
	if err == nil {
		return nil
	}
	w.rejected = true
	return apierrors.NewTooManyRequests(err.Error(), 1)
}

func claimOf(w http.ResponseWriter) *shares.Claim {
	if rw, ok := w.(*response); ok {
		return rw.claim
	}
	return nil
}
