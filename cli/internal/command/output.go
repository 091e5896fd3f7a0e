package command

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"
	"golang.org/x/term"
)

func withOutput(cmd *cobra.Command) *cobra.Command {
	formats := []string{"json", "yaml"}
	cmd.Flags().VarP(&choice{new(string), formats}, "output", "o", "format of the result, instead of text")
	_ = cmd.RegisterFlagCompletionFunc("output", cobra.FixedCompletions(formats, cobra.ShellCompDirectiveNoFileComp)) // the flag exists
	return cmd
}

// printResult prints a value in the format of --output, or else calls text. Tabs in the text separate the columns of a table.
// It escapes all control characters but tabs and newlines; pass free text from an object through printable to escape those too.
func printResult(cmd *cobra.Command, value any, text func(w io.Writer)) error {
	out := cmd.OutOrStdout()
	switch flagValue(cmd, "output") {
	case "json":
		encoder := json.NewEncoder(escapedJSON{out})
		encoder.SetIndent("", "  ")
		encoder.SetEscapeHTML(false)
		return encoder.Encode(value)
	case "yaml":
		data, err := marshalYAML(value)
		if err == nil {
			_, err = out.Write(data)
		}
		return err
	}
	table := tabwriter.NewWriter(out, 0, 0, 3, ' ', 0)
	var raw strings.Builder
	text(&raw)
	if _, err := io.WriteString(table, printableLines(raw.String())); err != nil {
		return err
	}
	return table.Flush()
}

func withConfirmation(cmd *cobra.Command) *cobra.Command {
	cmd.Flags().BoolP("yes", "y", false, "do not ask for confirmation")
	return cmd
}

// confirm returns nil if the command has --yes, or the user accepts a consequence.
func confirm(ctx context.Context, cmd *cobra.Command, consequence string) error {
	if flagValue(cmd, "yes") == "true" {
		return nil
	}
	in := cmd.InOrStdin()
	if file, ok := in.(*os.File); ok && !term.IsTerminal(int(file.Fd())) {
		return usagef("%s Pass --yes to confirm that without a terminal", consequence)
	}
	fmt.Fprintf(cmd.ErrOrStderr(), "%s\nContinue? [y/N] ", printableLines(consequence))
	answers := make(chan string, 1)
	go func() { // a read from a terminal cannot be canceled
		line, _ := bufio.NewReader(in).ReadString('\n')
		answers <- strings.ToLower(strings.TrimSpace(line))
	}()
	select {
	case answer := <-answers:
		if answer == "y" || answer == "yes" {
			return nil
		}
	case <-ctx.Done():
	}
	return errors.New("not confirmed; nothing has changed")
}
