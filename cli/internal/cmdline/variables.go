package cmdline

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// warnOfMistypedVariables reports the variables with the application's prefix that set no flag, but resemble one that does. They are not an
// error, since the application may read variables of its own.
func (app *App) warnOfMistypedVariables(cmd *cobra.Command) {
	known := []string{app.Variable("backup-passphrase"), app.Variable(ClusterSecret)}
	walk(cmd.Root(), func(other *cobra.Command) {
		other.Flags().VisitAll(func(f *pflag.Flag) { known = append(known, app.Variable(f.Name)) })
	})
	for _, entry := range os.Environ() {
		name, _, _ := strings.Cut(entry, "=")
		rest, prefixed := strings.CutPrefix(name, app.Variable(""))
		if !prefixed || slices.Contains(known, name) {
			continue
		}
		if flag := nearestFlag(cmd.Flags(), rest); flag != "" {
			fmt.Fprintf(cmd.ErrOrStderr(), "Warning: %s sets no flag; did you mean %s?\n", name, app.Variable(flag))
		}
	}
}

// nearestFlag returns the flag that is fewest edits from a name, apart from case and separators, or "" if none is close.
func nearestFlag(flags *pflag.FlagSet, name string) (nearest string) {
	bare := strings.NewReplacer("-", "", "_", "")
	name = strings.ToLower(bare.Replace(name))
	limit := min(2, len(name)/3)
	flags.VisitAll(func(f *pflag.Flag) {
		if d := editDistance(name, bare.Replace(f.Name)); d <= limit && isSetting(f) {
			nearest, limit = f.Name, d-1
		}
	})
	return nearest
}

// editDistance returns the Levenshtein distance.
func editDistance(a, b string) int {
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		above := slices.Clone(row)
		row[0] = i + 1
		for j := range len(b) {
			replace := above[j]
			if a[i] != b[j] {
				replace++
			}
			row[j+1] = min(replace, above[j+1]+1, row[j]+1)
		}
	}
	return row[len(b)]
}
