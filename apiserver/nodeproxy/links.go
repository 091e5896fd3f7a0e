package nodeproxy

import (
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"mime"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"golang.org/x/net/html"

	"github.com/keelson-dev/keelson/internal/conn/forwarding"
)

// linkAttributes are those of HTML whose values are addresses.
var linkAttributes = []string{
	"action", "background", "cite", "codebase", "data", "formaction", "href", "icon", "longdesc", "manifest", "poster", "src", "usemap",
}

// links puts the addresses in an answer right: a program that is reached through the API thinks that it is at the root of its host, while
// its client finds it below a prefix.
type links struct {
	prefix string   // path of the program as the client sees it
	hosts  []string // names by which the program may know itself
}

// answer changes redirections, and the links of pages.
func (l links) answer(resp *http.Response) error {
	if to := resp.Header.Get("Location"); to != "" {
		resp.Header.Set("Location", l.address(to))
		return nil
	}
	media, _, _ := mime.ParseMediaType(resp.Header.Get("Content-Type"))
	encoding := resp.Header.Get("Content-Encoding")
	if media != "text/html" || resp.StatusCode == http.StatusSwitchingProtocols || encoding != "" && encoding != "gzip" || resp.Request.Method == http.MethodHead {
		return nil
	}
	defer func(body io.Closer) { _ = body.Close() }(resp.Body)
	var out bytes.Buffer
	if encoding == "" {
		if err := l.page(resp.Body, &out); err != nil {
			return err
		}
	} else {
		in, err := gzip.NewReader(resp.Body)
		if err != nil {
			return err
		}
		packed := gzip.NewWriter(&out)
		if err := errors.Join(l.page(in, packed), packed.Close()); err != nil {
			return err
		}
	}
	resp.Body, resp.ContentLength = io.NopCloser(&out), int64(out.Len())
	resp.Header.Del("Content-Length")
	return nil
}

// page copies a page with its links changed, and everything else as it is.
func (l links) page(in io.Reader, out io.Writer) error {
	tokens := html.NewTokenizer(in)
	for {
		kind := tokens.Next()
		if kind == html.ErrorToken {
			if err := tokens.Err(); !errors.Is(err, io.EOF) {
				return err
			}
			return nil
		}
		text := slices.Clone(tokens.Raw()) // the token is read out of the same bytes
		if kind == html.StartTagToken || kind == html.SelfClosingTagToken {
			token := tokens.Token()
			if l.element(&token) {
				text = []byte(token.String())
			}
		}
		if _, err := out.Write(text); err != nil {
			return err
		}
	}
}

// element changes the links of an element, and reports whether there were any to change.
func (l links) element(t *html.Token) (changed bool) {
	for i := range t.Attr {
		a := &t.Attr[i]
		if !slices.Contains(linkAttributes, a.Key) {
			continue
		}
		if to := l.address(a.Val); to != a.Val {
			a.Val, changed = to, true
		}
	}
	return changed
}

// address is where the client finds what the program calls by an address. Relative ones and those of other hosts stay.
func (l links) address(s string) string {
	u, err := url.Parse(s)
	if err != nil || !strings.HasPrefix(u.Path, "/") || u.Host != "" && !slices.Contains(l.hosts, u.Host) || strings.HasPrefix(u.Path, l.prefix+"/") {
		return s
	}
	u.Scheme, u.Host, u.Path = "", "", l.prefix+u.Path
	if u.RawPath != "" {
		u.RawPath = l.prefix + u.RawPath
		u.RawPath = forwarding.EscapedPath(u)
	}
	return u.String()
}
