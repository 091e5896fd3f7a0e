//go:build before_2ca0ad0b

package main

import (
	"errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/cli"
	"github.com/keelson-dev/keelson/internal/tests/releases/testdata/app/api"
)

func serve(*agent.Task[*api.Task]) error { return errors.ErrUnsupported }

func addRequestCommand(cli.Commands) {}
