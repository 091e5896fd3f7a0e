//go:build !linux

package podnetwork

import (
	"fmt"
	"runtime"
)

func newKernel() (kernel, error) {
	return nil, fmt.Errorf("routes between nodes are set on Linux, and this is %s", runtime.GOOS)
}
