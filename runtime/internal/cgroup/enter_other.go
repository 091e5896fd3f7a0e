//go:build !linux

package cgroup

import "errors"

const supported = false

func (g *Group) probe() error { return errors.ErrUnsupported }
