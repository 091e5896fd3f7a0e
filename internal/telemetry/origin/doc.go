// Package origin carries in a context which controller makes a request, and why, for the log. All controllers of a control plane are the
// same user. It reaches only a server in the same process, and must not be used for access control.
package origin
