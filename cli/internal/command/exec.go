package command

import (
	"context"
	"math"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/cli/internal/cmdline"
)

func (p *Program) execCommand() *cobra.Command {
	kinds := p.unitKinds("exec")
	cmd := &cobra.Command{
		Use:   "exec [KIND/]NAME [--] COMMAND [ARGUMENT...]",
		Short: "Run a command in a running " + kinds[0].Name,
		Long: "Run a command in a running " + kinds[0].Name + `, or in another KIND that agents run, and exit with its code.
The command gets standard input, and a terminal if you are at one.`,
		Example:     p.example("$0 exec build ls -l", "$0 exec "+singular(kinds[0])+"/build -n team -- sh"),
		Annotations: map[string]string{cmdline.TakesCommand: "true"},
	}
	f := cmd.Flags()
	f.SetInterspersed(false)
	stdin := f.BoolP("stdin", "i", true, "pass standard input to the command")
	tty := f.BoolP("tty", "t", true, "give the command a terminal if standard input and output are one")
	var command []string
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		command = args[min(1, len(args)):]
		// As in kubectl, flags may also appear between the name and "--".
		if dash := slices.Index(command, "--"); dash >= 0 && strings.HasPrefix(command[0], "-") {
			if err := f.Parse(command[:dash]); err != nil {
				return err
			}
			if f.NArg() > 0 {
				return cmdline.UnknownArgument(cmd, f.Arg(0))
			}
			command = command[dash+1:]
		}
		return arguments(1, math.MaxInt)(cmd, command)
	}
	return p.remoteCommand(p.completeObjects(withNamespace(cmd), kinds), func(ctx context.Context, r *remote, args []string) error {
		k, name, err := p.findUnit(kinds, args[0])
		if err != nil {
			return err
		}
		units := client.For(r.client, kind.Untyped(k))
		streams := client.Streams{Stdout: cmd.OutOrStdout(), Stderr: cmd.ErrOrStderr()}
		if *stdin {
			streams.Stdin = cmd.InOrStdin()
		}
		keyboard, screen := terminalOf(streams.Stdin), terminalOf(streams.Stdout)
		if !*tty || keyboard < 0 || screen < 0 {
			return units.Exec(ctx, r.namespaceOf(k), name, command, streams)
		}
		state, err := term.MakeRaw(keyboard)
		if err != nil {
			return err
		}
		defer func() { _ = term.Restore(keyboard, state) }() // fails only if the terminal is gone
		return units.ExecTTY(ctx, r.namespaceOf(k), name, command, streams, sizesOf(screen))
	})
}

// terminalOf returns the file descriptor of a stream that is a terminal, or -1.
func terminalOf(stream any) int {
	if file, ok := stream.(*os.File); ok && term.IsTerminal(int(file.Fd())) {
		return int(file.Fd())
	}
	return -1
}

// sizesOf returns a function that waits for a terminal's next size. It polls, since Windows has no SIGWINCH.
func sizesOf(terminal int) func(context.Context) (client.TerminalSize, error) {
	var last client.TerminalSize
	return func(ctx context.Context) (client.TerminalSize, error) {
		err := poll(ctx, func() (bool, error) {
			width, height, err := term.GetSize(terminal)
			previous := last
			last = client.TerminalSize{Width: uint16(width), Height: uint16(height)}
			return last != previous, err
		})
		return last, err
	}
}
