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
func proxyUpload(proxy *httputil.ReverseProxy, w http.ResponseWriter, r *http.Request) {
	body := &uploadBody{ReadCloser: r.Body}
	r = r.WithContext(r.Context())
	r.Body = body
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

type uploadBody struct {
	io.ReadCloser
	finished atomic.Bool
}

func (b *uploadBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if errors.Is(err, io.EOF) {
		b.finished.Store(true)
	}
	return n, err
}
