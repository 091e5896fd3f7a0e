package forwardingtest

import (
	"fmt"
	"net/http"
	"strings"
)

// Case is a request to a proxy, and its expected outcome.
type Case struct {
	Request

	// Status is the status of the response.
	Status string

	// Forwarded is the target that the backend gets. It is empty if the proxy must reject the request.
	Forwarded string
}

// String names the case in a failure.
func (c Case) String() string { return fmt.Sprintf("%+v", c.Request) }

// Cases returns requests for a host in HTTP/1.1 and HTTP/2, for a proxy that forwards every path.
func Cases(host string) []Case {
	var cases []Case
	add := func(r Request, status, forwarded string) {
		if r.isResetByServer() {
			return
		}
		if r.Host == "" {
			r.Host = host
		}
		cases = append(cases, Case{Request: r, Status: status, Forwarded: forwarded})
	}
	for _, http2 := range []bool{false, true} {
		for _, target := range []string{
			"/", "/a/b/", "/a?", "//other/a", "/a//b", "/a%2Fb", "/a%2fb;c=(d)", "/%61", "/http://other/a", "/*", "/a%23b%3F%20",
			"/.well-known/a..b/.../c.", "/..a/a;..", "/%252e%252e/a", "/a?b=../c", "/a?z=1&p=x;a=2&q=100%&r={ü}?",
		} {
			add(Request{HTTP2: http2, Target: target}, "200", target)
		}
		for _, c := range [][2]string{
			{"/a%2Fb/{c}", "/a%2Fb/%7Bc%7D"}, {"/a%2Fb/ü", "/a%2Fb/%C3%BC"},
			{`/a%3Bb;c/"^|`, "/a%3Bb;c/%22%5E%7C"}, {`/\a.example`, "/%5Ca.example"},
		} {
			add(Request{HTTP2: http2, Target: c[0]}, "200", c[1])
		}
		for _, target := range []string{
			"x:http://other/a", "http:a", "x:", "x:?a", "x:/a", "http:///a", "*", "/a#b", "/a?b#c",
			"/..", "/../a", "/a/./b", "/a/.", "/%2e%2E/a", "/.%2e/a", "/a/..%2Fb", "/a%2F..%2Fb", `/..\a`, "/a%5C..%5Cb", "/..;x/a",
			"http://" + host + "/../a",
		} {
			add(Request{HTTP2: http2, Target: target}, "400", "")
		}
	}
	for _, c := range [][2]string{
		{"http://" + host + "/a?b", "/a?b"}, {"HTTPS://" + host + "//a", "//a"}, {"http://" + host, "/"}, {"http://" + host + "?a", "/?a"},
		{"http://user:secret@" + host + "/a", "/a"}, {"ws://" + host + "/a%2Fb/{c}", "/a%2Fb/%7Bc%7D"},
	} {
		add(Request{Target: c[0], Host: "other"}, "200", c[1])
	}
	add(Request{Method: http.MethodConnect, Target: host + ":80"}, "405", "")
	add(Request{Method: http.MethodConnect, Target: "/a"}, "405", "")
	add(Request{HTTP2: true, Method: http.MethodConnect}, "405", "")
	add(Request{HTTP2: true, Target: "http://other/a"}, "400", "")
	add(Request{HTTP2: true, Target: "/a b"}, "400", "")
	add(Request{HTTP2: true, Target: "/a?b HTTP/1.0"}, "400", "")
	add(Request{HTTP2: true, Method: "GET /b", Target: "/a"}, "400", "")
	add(Request{HTTP2: true, Target: "/a", Host: host + ":80/b"}, "400", "")
	return cases
}

// isResetByServer reports whether net/http resets the stream before it calls a handler. It does so for a :path that is neither absolute nor
// an asterisk.
func (r Request) isResetByServer() bool {
	isMalformed := r.Target != "" && r.Target != "*" && !strings.HasPrefix(r.Target, "/")
	return r.HTTP2 && isMalformed
}
