//go:build !linux

package kubelet

// lockRoot takes no lock outside Linux; the owner file still keeps other nodes out.
func lockRoot(string) (unlock func(), err error) { return func() {}, nil }

func (k *Kubelet) shareRoot() {}
