package imageref

import (
	"net"
	"path"
	"slices"
	"strings"
)

// Docker Hub has one name in image references and another in credentials.
const (
	Hub      = "docker.io"
	HubIndex = "index.docker.io"
)

// Repository returns an image's name without tag and digest, and with the registry that a short name leaves out.
func Repository(image string) string {
	name, _, _ := strings.Cut(image, "@")
	if i := strings.LastIndexByte(name, ':'); i > strings.LastIndexByte(name, '/') {
		name = name[:i]
	}
	host, rest, ok := strings.Cut(name, "/")
	switch {
	case !ok:
		return Hub + "/library/" + name
	case host == HubIndex:
		host = Hub
	case !strings.ContainsAny(host, ".:") && host != "localhost":
		return Hub + "/" + name
	}
	if host == Hub && !strings.Contains(rest, "/") {
		rest = "library/" + rest
	}
	return host + "/" + rest
}

// Matches reports whether a pattern such as *.example.com:5000/team applies to a repository: the ports are equal, each label of the
// host matches its glob, and the pattern's path is a prefix of the repository's.
func Matches(pattern, repository string) bool {
	split := func(s string) (host []string, port, dir string) {
		at, dir, _ := strings.Cut(s, "/")
		if h, p, err := net.SplitHostPort(at); err == nil {
			at, port = h, p
		}
		return strings.Split(at, "."), port, dir
	}
	globs, port, dir := split(pattern)
	parts, imagePort, imageDir := split(repository)
	return port == imagePort && strings.HasPrefix(imageDir, dir) && slices.EqualFunc(globs, parts, func(glob, part string) bool {
		ok, err := path.Match(glob, part)
		return ok && err == nil
	})
}
