package cmdline

import (
	"encoding/json"
	"io"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"
)

// WithOutput adds the flag --output, which PrintResult reads.
func WithOutput(cmd *cobra.Command) *cobra.Command {
	formats := []string{"json", "yaml"}
	cmd.Flags().VarP(Choice(new(string), formats), "output", "o", "format of the result, instead of text")
	_ = cmd.RegisterFlagCompletionFunc("output", cobra.FixedCompletions(formats, cobra.ShellCompDirectiveNoFileComp)) // the flag exists
	return cmd
}

// PrintResult prints a value in the format of --output, or else calls text. Tabs in the text separate the columns of a table.
// It escapes all control characters but tabs and newlines; pass free text from an object through Printable to escape those too.
func PrintResult(cmd *cobra.Command, value any, text func(w io.Writer)) error {
	out := cmd.OutOrStdout()
	switch FlagValue(cmd, "output") {
	case "json":
		encoder := json.NewEncoder(EscapedJSON{Out: out})
		encoder.SetIndent("", "  ")
		encoder.SetEscapeHTML(false)
		return encoder.Encode(value)
	case "yaml":
		data, err := MarshalYAML(value)
		if err == nil {
			_, err = out.Write(data)
		}
		return err
	}
	table := tabwriter.NewWriter(out, 0, 0, 3, ' ', 0)
	var raw strings.Builder
	text(&raw)
	if _, err := io.WriteString(table, PrintableLines(raw.String())); err != nil {
		return err
	}
	return table.Flush()
}

// FlagValue returns "" if cmd lacks the flag.
func FlagValue(cmd *cobra.Command, name string) string {
	if flag := cmd.Flags().Lookup(name); flag != nil {
		return flag.Value.String()
	}
	return ""
}
