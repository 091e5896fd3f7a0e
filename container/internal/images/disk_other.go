//go:build !linux && !darwin

package images

import "errors"

func diskUsage(string) (percent float64, err error) { return 0, errors.ErrUnsupported }
