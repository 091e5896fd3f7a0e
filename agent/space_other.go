//go:build !linux && !darwin && !windows

package agent

import "errors"

func measureSpace(string) (space, error) { return space{}, errors.ErrUnsupported }
