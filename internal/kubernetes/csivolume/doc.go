// Package csivolume describes volumes to drivers of the Container Storage Interface, and records the expansion of volumes in their claims.
// The cluster's side of a driver and the kubelet both do this, and must agree.
package csivolume
