package measure

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"
)

// Main is the main function of a bench binary. It runs the command or, in a process that Start has started, the server.
func Main(command func(ctx context.Context, args []string) error, server func() error) {
	if isMember() {
		exit("bench: member: ", server())
		return
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	switch err := command(ctx, os.Args[1:]); {
	case errors.Is(err, flag.ErrHelp):
	case err != nil && ctx.Err() != nil: // the other errors only follow from it
		exit("", context.Cause(ctx))
	default:
		exit("", err)
	}
}

func exit(about string, err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, about+err.Error())
		os.Exit(1)
	}
}

// TestMain is the TestMain of such a binary, whose tests also start servers.
func TestMain(tests interface{ Run() int }, main func()) {
	if isMember() {
		main()
		return
	}
	os.Exit(tests.Run())
}
