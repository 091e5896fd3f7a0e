package forwarding

import (
	"net/url"
	"strings"
)

// EscapedPath is u.EscapedPath, except that it keeps the encoding of a path such as /a%2Fb/{c}. For a single character that lacks its
// escape, net/url discards all of RawPath, which turns an encoded slash into a separator.
func EscapedPath(u *url.URL) string {
	repaired := url.URL{Path: u.Path, RawPath: escapeInvalid(u.RawPath)}
	return repaired.EscapedPath()
}

// escapeInvalid escapes the bytes that net/url does not accept in a RawPath.
func escapeInvalid(rawPath string) string {
	const hex = "0123456789ABCDEF"
	var escaped []byte
	copied := 0
	for i := range len(rawPath) {
		c := rawPath[i]
		if isAlphanumeric(c) || strings.IndexByte("/%-._~!$&'()*+,;=:@[]", c) >= 0 {
			continue
		}
		escaped = append(escaped, rawPath[copied:i]...)
		escaped = append(escaped, '%', hex[c>>4], hex[c&15])
		copied = i + 1
	}
	if escaped == nil {
		return rawPath
	}
	return string(escaped) + rawPath[copied:]
}

func isAlphanumeric(c byte) bool {
	return ('a' <= c && c <= 'z') || ('A' <= c && c <= 'Z') || ('0' <= c && c <= '9')
}

// encodes reports whether rawPath is an encoding of path that may appear in a request line. Trimming /a from /a%2Fb leaves one that may
// not.
func encodes(rawPath, path string) bool {
	decoded, err := url.PathUnescape(rawPath)
	return err == nil && decoded == path && strings.HasPrefix(rawPath, "/")
}

// encodeLike encodes a path that was derived from model, which is a valid escaped path. The segments of model that it still has keep their
// encoding: first those at its end, then those at its start, and then those between that have an escape, if they are still in one piece.
// A segment counts only together with the slash before it, so that a slash that ends a new prefix stays a separator.
//
// It takes linear time, since a client chooses model.
func encodeLike(path, model string) string {
	if !strings.HasPrefix(model, "/") { // an outer handler has stripped a prefix that ends with a slash
		model = "/" + model
	}
	start, end := 0, len(model)
	for end > 0 {
		slash := strings.LastIndexByte(model[:end], '/')
		rest, ok := strings.CutSuffix(path, unescape(model[slash:end]))
		if !ok {
			break
		}
		path, end = rest, slash
	}
	for start < end {
		next := segmentEnd(model, start+1)
		rest, ok := strings.CutPrefix(path, unescape(model[start:next]))
		if !ok {
			break
		}
		path, start = rest, next
	}
	return model[:start] + encodeAround(path, model[start:end]) + model[end:]
}

// encodeAround encodes path, which may contain the segments of model from the first to the last that has an escape.
func encodeAround(path, model string) string {
	first, last := strings.IndexByte(model, '%'), strings.LastIndexByte(model, '%')
	if first < 0 {
		return escape(path)
	}
	kept := model[strings.LastIndexByte(model[:first], '/'):segmentEnd(model, last)]
	before, after, found := strings.Cut(path, unescape(kept))
	if !found {
		return escape(path)
	}
	return escape(before) + kept + escape(after)
}

// segmentEnd returns the index of the first slash at or after i, or else the length of path.
func segmentEnd(path string, i int) int {
	segment, _, _ := strings.Cut(path[i:], "/")
	return i + len(segment)
}

func escape(path string) string { return (&url.URL{Path: path}).EscapedPath() }

func unescape(valid string) string {
	path, _ := url.PathUnescape(valid)
	return path
}
