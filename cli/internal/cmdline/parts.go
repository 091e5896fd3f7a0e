package cmdline

import (
	"errors"
	"flag"
	"fmt"

	"github.com/spf13/pflag"
)

// fillAgent completes the agent's configuration from the application's parts. It returns their flags, and their errors for the command to
// report when it runs.
func (app *App) fillAgent() (*flag.FlagSet, error) {
	flags := flag.NewFlagSet("agent", flag.ContinueOnError)
	if len(app.Parts) == 0 {
		return flags, nil
	}
	return flags, app.Parts.FillAgent(app.Agent, flags)
}

// addPartFlags adds the flags of the application's parts. Flags that were added after the first release yield to them, as they do to any of
// the application's flags.
func addPartFlags(to *pflag.FlagSet, flags *flag.FlagSet) error {
	var errs []error
	flags.VisitAll(func(f *flag.Flag) {
		if to.Lookup(f.Name) != nil || f.Name == "help" {
			errs = append(errs, fmt.Errorf("parts: WithFlags: the command agent already has the flag --%s: choose another name", f.Name))
			return
		}
		converted := pflag.PFlagFromGoFlag(f)
		converted.Shorthand = "" // a name of one letter works with one dash anyway
		to.AddFlag(converted)
	})
	return errors.Join(errs...)
}
