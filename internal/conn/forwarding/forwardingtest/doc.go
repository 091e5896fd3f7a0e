// Package forwardingtest sends requests that an http.Client would correct or reject, and lists the targets that every proxy must handle.
package forwardingtest
