package builtin

import (
	"regexp"
	"strings"
	"sync"

	corev1 "k8s.io/api/core/v1"
)

// pullPolicy returns Always for a valid image reference with the tag latest, or with neither a tag nor a digest. It returns IfNotPresent
// for everything else.
func pullPolicy(image string) corev1.PullPolicy {
	name, digest, pinned := strings.Cut(image, "@")
	name, latest := strings.CutSuffix(name, ":latest")
	tagged := strings.LastIndexByte(name, ':') > strings.LastIndexByte(name, '/')
	fixed := tagged || (pinned && (!latest || !imageDigest().MatchString(digest))) || imageID().MatchString(image)
	if fixed || !repositoryName(name) {
		return corev1.PullIfNotPresent
	}
	return corev1.PullAlways
}

// The grammar of image references. Source: the OCI distribution specification and Docker's registry.
var (
	imageID        = lazyRegexp(`^[a-f0-9]{64}$`)
	imageDigest    = lazyRegexp(`^(sha256:[a-f0-9]{64}|sha384:[a-f0-9]{96}|sha512:[a-f0-9]{128})$`)
	registryHost   = lazyRegexp(`^(?i:[a-z0-9]+((\.|-+)[a-z0-9]+)*|\[[a-f0-9:]+\])(:[0-9]+)?$`)
	repositoryPath = lazyRegexp(`^[a-z0-9]+(([._/]|__|-+)[a-z0-9]+)*$`)
)

func lazyRegexp(pattern string) func() *regexp.Regexp {
	return sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(pattern) })
}

// repositoryName reports whether name is a valid image reference without a tag or a digest.
func repositoryName(name string) bool {
	const maxPath = 255
	host, path, ok := strings.Cut(name, "/")
	onDockerHub := !ok || (host != "localhost" && !strings.ContainsAny(host, ".:") && strings.ToLower(host) == host)
	switch {
	case onDockerHub:
		host, path = "docker.io", name
	case !registryHost().MatchString(host):
		host, path = "", name
	}
	if (host == "docker.io" || host == "index.docker.io") && !strings.Contains(path, "/") {
		path = "library/" + path
	}
	return len(path) <= maxPath && repositoryPath().MatchString(path)
}
