// Package memlimit reports how much memory the process may use, so that limits on stored data, requests and watches can be proportional
// to it. It changes no setting.
package memlimit
