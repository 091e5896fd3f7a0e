//go:build before_2ca0ad0b

package main

import "github.com/keelson-dev/keelson/agent"

func supervise() {}

func containerRunners() []agent.AnyRunner { return nil }
