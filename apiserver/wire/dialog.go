package wire

import (
	"context"
	"errors"
	"math/rand/v2"
	"net/http"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/dialog"
)

func isDialog(r *http.Request, h kind.Handler) bool {
	return r.Method == http.MethodPost && h.ContentType == dialog.MediaType
}

// dialog serves a handler that responds to a stream of messages. Like a watch, it is authorized and audited when it begins.
func (c *call) dialog() error {
	c.req.Verb, c.w.stream = client.Create, true
	if err := c.beginStream(); err != nil {
		return err
	}
	resp, err := c.client().Do(c.r.Context(), c.req)
	c.w.ticket.Release()
	if err != nil {
		return err
	}
	server, ok := resp.Body.(*dialog.Server)
	if !ok {
		return notFound()
	}
	w, r := c.w, c.r
	server.Once = w.brief
	w.follow = func() error {
		ctx, cancel := context.WithDeadline(r.Context(), dialogDeadline(r))
		defer cancel()
		err := server.Serve(ctx, w, r.Body)
		switch {
		case err != nil && ctx.Err() != nil:
			return apierrors.NewServiceUnavailable("the dialog was canceled before its first response")
		case errors.Is(err, dialog.ErrNoMessage):
			return apierrors.NewBadRequest(err.Error())
		}
		return err
	}
	return nil
}

// dialogDeadline returns when the client must authenticate again.
func dialogDeadline(r *http.Request) time.Time {
	deadline := time.Now().Add(leastTimeout + rand.N(leastTimeout))
	if r.TLS != nil && len(r.TLS.PeerCertificates) > 0 && r.TLS.PeerCertificates[0].NotAfter.Before(deadline) {
		return r.TLS.PeerCertificates[0].NotAfter
	}
	return deadline
}
