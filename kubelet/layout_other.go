//go:build !linux

package kubelet

func (k *Kubelet) shareRoot() {}
