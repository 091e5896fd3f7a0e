// Package hardened runs the quickstart, and a control plane with a joined node, on hosts that are set up as hardening guides advise.
//
// A control plane and a node with process pods need no change for a strict umask, disabled IPv6, bindv6only, rp_filter, a missing default
// route, RestrictAddressFamilies=AF_UNIX AF_INET, NoNewPrivileges, hidepid or a missing home directory.
//
// Each host is a set of new namespaces, so the machine's own settings stay as they are. The tests need Linux, root and kubectl:
//
//	go test ./internal/tests/hardened        # one host that combines the settings
//	go test ./internal/tests/hardened -all   # also each setting alone, as root and as another user
package hardened
