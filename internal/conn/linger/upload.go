package linger

import (
	"errors"
	"io"
	"net/http"
	"net/http/httputil"
	"sync/atomic"
)

// proxyUpload forwards an HTTP/1 request that has a body. By default, net/http discards up to 256 KiB of an unread body when the response
// begins, so a backend that responds early would get the upload with a gap.
func proxyUpload(proxy *httputil.ReverseProxy, w http.ResponseWriter, r *http.Request, body *uploadBody) {
	uploading := *proxy
	uploading.ModifyResponse = func(resp *http.Response) error {
		if proxy.ModifyResponse != nil {
			if err := proxy.ModifyResponse(resp); err != nil {
				return err
			}
		}
		if !body.finished.Load() {
			_ = http.NewResponseController(w).EnableFullDuplex() // without support, closing the connection has the same effect
			resp.Header.Set("Connection", "close")               // or the rest of the body could be taken for the next request
		}
		return nil
	}
	uploading.ServeHTTP(w, r)
}

// uploadBody leaves closing the body of an HTTP/1 request to the server, which does that after the response. A ReverseProxy does it
// before, and would wait for a client that has paused its upload.
type uploadBody struct {
	from             io.Reader
	finished, closed atomic.Bool
}

func (b *uploadBody) Close() error {
	b.closed.Store(true)
	return nil
}

func (b *uploadBody) Read(p []byte) (int, error) {
	if b.closed.Load() {
		return 0, http.ErrBodyReadAfterClose
	}
	n, err := b.from.Read(p)
	if errors.Is(err, io.EOF) {
		b.finished.Store(true)
	}
	return n, err
}
