package client

import (
	"context"
	"encoding/json"
	"errors"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// ErrNotHere says that a client, such as a wrapper around another one, cannot do something which those of a Keelson server can.
var ErrNotHere = errors.New("this client can't do that: the one of the API server's process can, and that of package https")

// Transactor is implemented by clients that write several objects in one transaction.
type Transactor interface {
	Transact(ctx context.Context, reqs ...*Request) ([]*Response, error)
}

// Transact carries out writes together: all of them happen, at one revision, or none does. Watchers and readers see them as a whole. The
// answers are in the order of the requests.
//
//	_, err := client.Transact(ctx, c, queues.UpdateRequest(queue), jobs.CreateRequest(job))
//
// A request is a create, update, patch or delete, also of a subresource; each is authorized, admitted and validated as it would be by itself,
// against what is there before the transaction. An object may be written once, and the
// objects have 32 MiB together at most. When one request is refused, its error is returned and nothing is
// written.
//
// Over HTTPS it is a [Transaction], of at most 500 requests, which other servers than Keelson's don't know: they answer with 403 or 404. A client
// that is no [Transactor] gives ErrNotHere.
func Transact(ctx context.Context, c Client, reqs ...*Request) ([]*Response, error) {
	t, ok := c.(Transactor)
	if !ok {
		return nil, ErrNotHere
	}

	responses, err := t.Transact(ctx, reqs...)
	for i, req := range reqs {
		var resp *Response
		if i < len(responses) {
			resp = responses[i]
		}
		reportWrite(ctx, req, resp)
	}
	return responses, err
}

// Transaction is what Transact sends over the network: the requests that would be sent one by one.
//
//	kubectl create --raw /transaction -f - <<< '{"requests": [{"method": "DELETE", "path": "/api/v1/namespaces/default/configmaps/old"}, ...]}'
type Transaction struct {
	Requests []PartRequest `json:"requests"`
}

// PartRequest is one request of a Transaction.
type PartRequest struct {
	Method      string          `json:"method"`                // POST, PUT, PATCH or DELETE
	Path        string          `json:"path"`                  // with its query
	ContentType string          `json:"contentType,omitempty"` // of a PATCH; empty means application/json
	Body        json.RawMessage `json:"body,omitempty"`
}

// TransactionAnswer is what comes back when all was done. Otherwise it is the Status of the request that was refused.
type TransactionAnswer struct {
	Kind    string       `json:"kind"`
	Answers []PartAnswer `json:"answers"` // in the order of the requests
}

// PartAnswer is the answer to one request of a Transaction.
type PartAnswer struct {
	Code     int             `json:"code"` // of HTTP
	Warnings []string        `json:"warnings,omitempty"`
	Body     json.RawMessage `json:"body"`
}

// CreateRequest is what Create sends, for Transact.
func (t Typed[T]) CreateRequest(obj T, opts ...Option) *Request {
	return coreOf(t).createRequest(obj, opts)
}

func (u untyped) createRequest(obj kind.Instance, opts []Option) *Request {
	req := u.request(Create, obj.GetNamespace(), obj.GetName(), opts)
	req.Object = obj
	return req
}

// UpdateRequest is what Update sends, for Transact.
func (t Typed[T]) UpdateRequest(obj T, opts ...Option) *Request {
	return coreOf(t).updateRequest("", obj, opts)
}

// UpdateStatusRequest is what UpdateStatus sends, for Transact.
func (t Typed[T]) UpdateStatusRequest(obj T, opts ...Option) *Request {
	return coreOf(t).updateRequest("status", obj, opts)
}

func (u untyped) updateRequest(subresource string, obj kind.Instance, opts []Option) *Request {
	req := u.request(Update, obj.GetNamespace(), obj.GetName(), opts)
	req.Subresource, req.Object = subresource, obj
	return req
}

// DeleteRequest is what Delete sends, for Transact.
func (t Typed[T]) DeleteRequest(namespace, name string, opts ...Option) *Request {
	return coreOf(t).request(Delete, namespace, name, opts)
}
