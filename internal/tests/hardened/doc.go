// Package hardened runs the quickstart, and a control plane with a joined node, on hosts that are set up as hardening guides advise.
//
// Each host is a set of new namespaces, so the machine's own settings stay as they are. The tests need Linux, root and kubectl:
//
//	go test ./internal/tests/hardened        # one host that combines the settings
//	go test ./internal/tests/hardened -all   # also each setting alone, as root and as another user
package hardened
