package measure

import (
	"context"
	"fmt"
	"os"
	"os/signal"
)

// Main is the main function of a bench binary. It runs the command or, in a process that Start has started, the server.
func Main(command func(ctx context.Context, args []string) error, server func() error) {
	if isMember() {
		exit("bench: member: ", server())
		return
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	exit("", command(ctx, os.Args[1:]))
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
