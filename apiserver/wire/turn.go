package wire

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"net/url"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/flow"
	"github.com/keelson-dev/keelson/apiserver/internal/apimetrics"
	"github.com/keelson-dev/keelson/internal/conn/duplex"
)

const (
	// defaultTimeout is the default of kube-apiserver's --request-timeout.
	defaultTimeout = time.Minute

	// A list costs a seat for so many objects, and at most so many seats, as upstream.
	objectsPerSeat, mostSeats = 100, 10

	// The response headers of API Priority and Fairness, in canonical form.
	headerFlowSchema, headerPriorityLevel = "X-Kubernetes-Pf-Flowschema-Uid", "X-Kubernetes-Pf-Prioritylevel-Uid"
)

// turn waits until the gate lets a request in, and tells the client how the request was classified.
func (h *Handler) turn(ctx context.Context, w http.ResponseWriter, a authz.Attributes, seats int) (*flow.Ticket, error) {
	if h.cfg.Gate == nil {
		return nil, nil
	}
	ticket, err := h.cfg.Gate.Enter(ctx, a, seats)
	var full *flow.Rejected
	if errors.As(err, &full) {
		if own, ok := w.(*response); ok {
			own.rejected = true
		}
		return nil, apierrors.NewTooManyRequests(full.Error(), max(1, int(full.RetryAfter.Seconds())))
	}
	if ticket != nil && ticket.Schema != "" {
		uids := []string{string(ticket.Schema), string(ticket.Level)}
		w.Header()[headerFlowSchema], w.Header()[headerPriorityLevel] = uids[:1:1], uids[1:]
	}
	return ticket, err
}

// longest bounds a request that is not a stream.
func (h *Handler) longest() time.Duration { return cmp.Or(h.cfg.RequestTimeout, defaultTimeout) }

// timeout returns the time limit that a request asks for, or 0.
func timeout(q url.Values) (time.Duration, error) {
	text := q.Get("timeout")
	if text == "" {
		return 0, nil
	}
	asked, err := time.ParseDuration(text)
	if err != nil {
		return 0, apierrors.NewBadRequest("invalid timeout specified in the request URL - " + err.Error())
	}
	return max(asked, 0), nil
}

// begin waits for the call's turn, and bounds how long it takes unless it is a stream, which gives its seats back as soon as it
// flows.
func (c *call) begin() error {
	if c.w.part != nil {
		return nil // the transaction has its turn and its time
	}
	collection := c.path.name == ""
	a := c.attributes(c.verb(collection))
	watch := c.path.watch || a.Verb == "watch"
	if streams(c.path.subresource) {
		c.r = c.h.untilExpiry(c.w, c.r, c.path)
	}
	if watch || streams(c.path.subresource) {
		ctx, cancel := c.h.drainer.stream(c.r.Context())
		c.r, c.w.cancel = c.r.WithContext(ctx), cancel
	} else {
		asked, err := timeout(c.q)
		if err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(c.r.Context(), min(cmp.Or(asked, c.h.longest()), c.h.longest()))
		if c.r.Method != http.MethodGet { // it may call webhooks
			ctx = apimetrics.WithWaits(ctx, &c.w.waits)
		}
		c.r, c.w.cancel = c.r.WithContext(ctx), cancel
	}
	seats := 1
	if c.h.cfg.Count != nil && c.r.Method == http.MethodGet && collection && (!watch || c.q.Get("sendInitialEvents") == "true") {
		seats = min(mostSeats, 1+c.h.cfg.Count(c.kind)/objectsPerSeat)
		if c.q.Get("resourceVersionMatch") == string(metav1.ResourceVersionMatchExact) || c.q.Get("continue") != "" {
			seats = mostSeats // what was is read for this list alone, and held until its client has taken it
		}
	}
	return c.w.sit(func() (*flow.Ticket, error) { return c.h.turn(c.r.Context(), c.w, a, seats) })
}

// lingering is how long a request keeps its seats while its body arrives. Then it gives them back, and waits for its turn again when the body is there:
// else a few clients that send nothing keep everybody out.
const lingering = time.Second

// sit takes seats for the request that w answers.
func (w *response) sit(enter func() (*flow.Ticket, error)) (err error) {
	defer w.waits.Since(time.Now())
	w.enter = enter
	w.ticket, err = enter()
	return err
}

// streams names the subresources whose requests last as long as somebody listens.
func streams(subresource string) bool {
	switch subresource {
	case "log", "exec", "attach", "portforward", "proxy", duplex.DialSubresource:
		return true
	}
	return false
}
