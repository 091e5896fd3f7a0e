package kubelet

import (
	"context"
	"os"
)

// SetLogindDir sets where the kubelet writes its drop-in for logind.conf.
func (k *Kubelet) SetLogindDir(dir string) { k.logindDir = dir }

// ShutDown does what the kubelet does when logind announces a shutdown.
func (k *Kubelet) ShutDown(ctx context.Context) {
	k.announceShutdown(true)
	k.shutDownPods(ctx, k.config.ShutdownGracePeriod, k.config.ShutdownGracePeriodCriticalPods)
}

// CancelShutdown does what the kubelet does when logind cancels a shutdown.
func (k *Kubelet) CancelShutdown() { k.announceShutdown(false) }

// PruneResourceSlices runs the loop that deletes ResourceSlices, for the drivers that connected returns.
func (k *Kubelet) PruneResourceSlices(ctx context.Context, root *os.Root, connected func() []string) {
	k.pruneResourceSlices(ctx, root, connected)
}
