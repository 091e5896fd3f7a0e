package wire

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"reflect"
	"strings"
	"time"
	"unicode/utf8"

	yamlnode "go.yaml.in/yaml/v3"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/internal/budget"
	"github.com/keelson-dev/keelson/internal/conn/shares"
	"github.com/keelson-dev/keelson/internal/host/footprint"
	"github.com/keelson-dev/keelson/internal/host/memlimit"
)

var (
	errNotText   = errors.New("the body is not valid UTF-8")
	errExpands   = fmt.Errorf("the document's aliases stand for more than %d bytes", maxBody)
	errDocuments = errors.New("the body has more than one document")
)

// newBudget gives the requests of a server an eighth of the memory that the process may use.
func newBudget() *budget.Budget { return budget.New(memlimit.Bytes() / 8) }

// withBudget opens the hold that a request's memory is charged to. The caller closes it.
func (h *Handler) withBudget(r *http.Request, user authn.User) (*http.Request, *budget.Hold) {
	hold := h.budget.Open(budgetUser(user))
	return r.WithContext(budget.With(r.Context(), hold)), hold
}

// budgetUser tells users apart as their other limits do, and gives administrators and the cluster's own components the reserve.
func budgetUser(user authn.User) budget.User {
	component := user.Name == "system:kube-controller-manager" || user.Name == "system:kube-scheduler" ||
		strings.HasPrefix(user.Name, "system:serviceaccount:kube-system:")
	return budget.User{Name: shares.AccountOf(user).Name, Privileged: component || user.In(authn.GroupMasters)}
}

// overdrawnTimeout is how long the client of the request that overdraws the budget may take to read its response.
const overdrawnTimeout = 10 * time.Second

// limitResponse keeps a client that does not read its response from holding the memory of a large request.
func (w *response) limitResponse() {
	large, overdrawn := w.hold.Large()
	if !large {
		return
	}
	timeout := bodyTimeout
	if overdrawn {
		timeout = overdrawnTimeout
	}
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(timeout)) // not every connection has deadlines
}

// isBusy reports whether a check has failed for lack of memory or time, and not because of the body. The client gets that error.
func isBusy(err error) bool {
	return apierrors.IsTooManyRequests(err) || apierrors.IsRequestEntityTooLargeError(err) ||
		errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded)
}

// badBody is the response to a body that could not be checked or decoded.
func badBody(what string, err error) error {
	if isBusy(err) {
		return err
	}
	return apierrors.NewBadRequest(what + ": " + err.Error())
}

// admit rejects a body that costs too much, and waits for the memory to process any other.
func admit(ctx context.Context, size footprint.Size) error {
	if err := size.Check(); err != nil {
		return err
	}
	return budget.From(ctx).Charge(ctx, size.Cost())
}

// admitJSON is admit for JSON that is decoded into a Go type, or into maps and lists if that is nil. The decoder checks the syntax.
func (g *goTypes) admitJSON(ctx context.Context, data []byte, into reflect.Type) error {
	if !utf8.Valid(data) {
		return errNotText
	}
	return admit(ctx, g.sizes.JSON(data, into))
}

// admitYAML is admit for the conversion of YAML to JSON. It also rejects several documents, of which all but the first would be lost.
func admitYAML(ctx context.Context, data []byte) error {
	if !utf8.Valid(data) {
		return errNotText
	}
	stream, hold := footprint.YAML(data), budget.From(ctx)
	if stream.Cost() > footprint.MaxCost {
		return fmt.Errorf("%w, or send it as JSON, which costs less", footprint.TooCostly(stream.Cost()))
	}
	if err := hold.Charge(ctx, stream.Cost()); err != nil || !stream.Aliases && !stream.Markers {
		return err
	}
	decoder := yamlnode.NewDecoder(bytes.NewReader(data))
	var first, second yamlnode.Node
	if err := decoder.Decode(&first); err != nil {
		if stream.Aliases { // The other parser might expand them.
			return err
		}
		return nil // The other parser reports it, in the words that clients know.
	}
	if err := decoder.Decode(&second); err == nil && len(second.Content) > 0 && second.Content[0].Tag != "!!null" {
		return errDocuments
	}
	if !stream.Aliases {
		return nil
	}
	size, ok := expanded(&first, map[*yamlnode.Node]int{})
	if !ok {
		return errExpands
	}
	return hold.Charge(ctx, int64(size)*(footprint.MaxCost/maxBody)-stream.Cost())
}

// nodeBytes is what a node counts for besides its text, so that maxBody bytes of nodes cost about footprint.MaxCost.
const nodeBytes = 10

// expanded is how many bytes a node stands for, with its aliases replaced. It is false above the limit, and for a node that
// contains itself.
func expanded(n *yamlnode.Node, known map[*yamlnode.Node]int) (int, bool) {
	if n.Kind == yamlnode.AliasNode {
		n = n.Alias
	}
	if size, ok := known[n]; ok {
		return size, size >= 0
	}
	if n.Anchor != "" {
		known[n] = -1 // while it is being counted
	}
	size := len(n.Value) + nodeBytes
	for _, child := range n.Content {
		more, ok := expanded(child, known)
		if size += more; !ok || size > maxBody {
			return 0, false
		}
	}
	if n.Anchor != "" {
		known[n] = size
	}
	return size, true
}
