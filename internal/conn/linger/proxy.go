package linger

import (
	"io"
	"net/http"
	"net/http/httputil"
)

// Proxy is proxy.ServeHTTP, except that the client of an upgraded connection gets all data that the backend has sent before it closed,
// and that an upload continues after its response has begun.
func Proxy(proxy *httputil.ReverseProxy, w http.ResponseWriter, r *http.Request) {
	var upload *uploadBody
	if r.ProtoMajor == 1 && r.ContentLength != 0 && r.Body != nil {
		upload = &uploadBody{from: r.Body}
		r = r.WithContext(r.Context())
		r.Body = upload
	}

	switch {
	case r.Header.Get("Upgrade") != "":
		proxyUpgrade(proxy, w, r)
	case upload != nil:
		proxyUpload(proxy, w, r, upload)
	default:
		proxy.ServeHTTP(w, r)
	}
}

func proxyUpgrade(proxy *httputil.ReverseProxy, w http.ResponseWriter, r *http.Request) {
	upgrading := *proxy
	upgrading.ModifyResponse = func(resp *http.Response) error {
		if body, ok := resp.Body.(io.ReadWriteCloser); ok && resp.StatusCode == http.StatusSwitchingProtocols {
			resp.Body = backend{body}
		}
		if proxy.ModifyResponse == nil {
			return nil
		}
		return proxy.ModifyResponse(resp)
	}
	w, finish := Wrap(w, r)
	defer finish()
	upgrading.ServeHTTP(w, r)
}

// backend hides failed writes, after which a ReverseProxy would drop the output that it has yet to copy. Reading fails too,
// after that output.
type backend struct{ io.ReadWriteCloser }

func (b backend) Write(p []byte) (int, error) {
	_, _ = b.ReadWriteCloser.Write(p)
	return len(p), nil
}

func (b backend) CloseWrite() error { return closeWrite(b.ReadWriteCloser) }
