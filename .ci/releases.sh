# shellcheck shell=bash disable=SC2034
# The Kubernetes release after that of go.mod. RELEASING.md has the steps for changing it.
next_kubernetes=v0.38.0

# next_modules prints the k8s.io modules of Keelson's go.mod that are released with Kubernetes, at the next release.
next_modules() {
	awk -v next_release="$next_kubernetes" '$1 ~ /^k8s\.io\// && $2 ~ /^v0\.[1-9]/ { print $1 "@" next_release }' \
		"$(dirname "${BASH_SOURCE[0]}")/../go.mod"
}
