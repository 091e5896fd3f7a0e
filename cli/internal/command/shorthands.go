package command

import (
	"io"

	"github.com/spf13/cobra"

	"github.com/keelson-dev/keelson/cli/internal/cmdline"
)

// These are short names for the functions of package cmdline that most commands call.

func usagef(format string, args ...any) error { return cmdline.Usagef(format, args...) }

func printable(text string) string { return cmdline.Printable(text) }

func flagValue(cmd *cobra.Command, name string) string { return cmdline.FlagValue(cmd, name) }

func withOutput(cmd *cobra.Command) *cobra.Command { return cmdline.WithOutput(cmd) }

func printResult(cmd *cobra.Command, value any, text func(w io.Writer)) error {
	return cmdline.PrintResult(cmd, value, text)
}

func group(use, short string, subcommands ...*cobra.Command) *cobra.Command {
	return cmdline.Group(use, short, subcommands...)
}

func (p *Program) example(lines ...string) string { return p.Example(lines...) }
