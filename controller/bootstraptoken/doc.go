// Package bootstraptoken deletes bootstrap tokens when their time is over: Secrets of type bootstrap.kubernetes.io/token in
// kube-system, with which new nodes introduce themselves. A token that is over is refused in any case; this tidies up.
//
//	err := bootstraptoken.New(manager)
package bootstraptoken

// Tested in internal/tests/controllers.
