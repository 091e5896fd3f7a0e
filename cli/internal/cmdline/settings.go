package cmdline

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v3"

	"github.com/keelson-dev/keelson/internal/yamlfile"
)

const configFlag = "config"

// Annotations of flags.
const (
	needsOneOf    = "keelson.dev/needs"
	alternativeTo = "keelson.dev/alternative-to"
	implies       = "keelson.dev/implies" // names and values of other flags, which came with this flag's value
)

// Needs makes a flag an error unless one of some others has a value. The flag's environment variable is ignored then, since several
// commands share the environment.
func Needs(f *pflag.FlagSet, name string, oneOf ...string) {
	annotate(f.Lookup(name), needsOneOf, oneOf)
}

// Alternatives makes two flags one setting: only one of them can be given, and it overrides the other's lower sources.
func Alternatives(f *pflag.FlagSet, a, b string) {
	annotate(f.Lookup(a), alternativeTo, append(f.Lookup(a).Annotations[alternativeTo], b))
	annotate(f.Lookup(b), alternativeTo, append(f.Lookup(b).Annotations[alternativeTo], a))
}

func annotate(flag *pflag.Flag, key string, values []string) {
	if flag.Annotations == nil {
		flag.Annotations = map[string][]string{}
	}
	flag.Annotations[key] = values
}

// Variable returns the name of the environment variable that sets a flag.
func (app *App) Variable(flag string) string {
	return cmp.Or(app.EnvPrefix, "KEELSON") + "_" + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

// setting is the value of a flag that the command line lacks.
type setting struct {
	flag        *pflag.Flag
	values      []string
	source      string // for errors
	environment bool
}

// applySettings fills the flags that the command line lacks from the environment, and then from the config file.
func (app *App) applySettings(cmd *cobra.Command) error {
	wrapFlags(cmd, false)
	f := cmd.Flags()
	var settings []setting
	f.VisitAll(func(flag *pflag.Flag) {
		name := app.Variable(flag.Name)
		if value := os.Getenv(name); !IsUnset(flag, value) && isSetting(flag) {
			settings = append(settings, setting{flag: flag, values: []string{value}, source: name, environment: true})
		}
	})
	settings = slices.DeleteFunc(settings, func(s setting) bool { return isGiven(f, s.flag) })
	if path := cmp.Or(f.Lookup(configFlag).Value.String(), PathVariable(app.Variable(configFlag))); path != "" {
		fromFile, err := readSettings(f, path)
		if err != nil {
			return fmt.Errorf("--config: %w", err)
		}
		fromFile = slices.DeleteFunc(fromFile, func(s setting) bool {
			return isGiven(f, s.flag) || slices.ContainsFunc(settings, func(higher setting) bool { return sameSetting(higher.flag, s.flag) })
		})
		settings = append(settings, fromFile...)
	}
	// A flag's prerequisites are set first. Chains are at most three long, as in --ca-hash, --join, --token-file and --data-dir.
	for range 4 {
		for _, s := range settings {
			if s.flag.Changed || s.isForAnotherCommand(f) {
				continue
			}
			if err := s.apply(f); err != nil {
				return err
			}
		}
		for _, s := range impliedSettings(f) {
			if slices.ContainsFunc(settings, func(explicit setting) bool { return explicit.flag == s.flag }) {
				continue
			}
			if err := s.apply(f); err != nil {
				return err
			}
		}
	}
	return CheckFlags(f)
}

// isSetting reports whether the environment and the config file can set a flag. That excludes --help and --version.
func isSetting(flag *pflag.Flag) bool {
	return flag.Name != "help" && flag.Annotations[cobra.FlagSetByCobraAnnotation] == nil
}

// IsUnset reports whether a variable has no value, as after NAME= in a file with CRLF.
func IsUnset(flag *pflag.Flag, value string) bool {
	_, isExistingPath, _ := resolvePath(value)
	return value == "" || (isLenient(flag) && trim(value) == "" && !isExistingPath)
}

// impliedSettings returns the values that came with another flag's, for the flags that are not set.
func impliedSettings(f *pflag.FlagSet) (settings []setting) {
	f.VisitAll(func(flag *pflag.Flag) {
		for pair := range slices.Chunk(flag.Annotations[implies], 2) {
			if other := f.Lookup(pair[0]); other != nil && !other.Changed {
				settings = append(settings, setting{flag: other, values: pair[1:], source: "the flags given with the " + flag.Name})
			}
		}
	})
	return settings
}

// isForAnotherCommand reports whether s is a variable whose flag needs another that is not set. The line of "token create member" brings
// its own --join, and a server that ignored it would found a second cluster.
func (s setting) isForAnotherCommand(f *pflag.FlagSet) bool {
	return s.environment && checkNeeds(f, s.flag) != nil && !hasMemberLine(s.flag, s.source)
}

func (s setting) apply(f *pflag.FlagSet) error {
	for _, value := range s.values {
		if err := f.Set(s.flag.Name, value); err != nil {
			return fmt.Errorf("%s: %w", s.source, redactTokens(err))
		}
	}
	return nil
}

func isGiven(f *pflag.FlagSet, flag *pflag.Flag) bool {
	return flag.Changed || slices.ContainsFunc(flag.Annotations[alternativeTo], f.Changed)
}

func sameSetting(a, b *pflag.Flag) bool {
	return a == b || slices.Contains(a.Annotations[alternativeTo], b.Name)
}

// CheckFlags enforces Needs and Alternatives.
func CheckFlags(f *pflag.FlagSet) (err error) {
	f.Visit(func(flag *pflag.Flag) {
		err = cmp.Or(err, checkNeeds(f, flag))
		for _, other := range flag.Annotations[alternativeTo] {
			if f.Changed(other) {
				err = cmp.Or(err, Usagef("--%s and --%s are both set: choose one", flag.Name, other))
			}
		}
	})
	return err
}

func checkNeeds(f *pflag.FlagSet, flag *pflag.Flag) error {
	oneOf := flag.Annotations[needsOneOf]
	hasValue := func(name string) bool {
		return !slices.Contains([]string{"", "[]", "false"}, f.Lookup(name).Value.String())
	}
	if len(oneOf) == 0 || slices.ContainsFunc(oneOf, f.Changed) || slices.ContainsFunc(oneOf, hasValue) {
		return nil
	}
	return Usagef("--%s needs --%s", flag.Name, strings.Join(oneOf, " or --"))
}

// readSettings reads a config file. It takes each value literally, so that values such as 010 and no are not reinterpreted.
func readSettings(f *pflag.FlagSet, path string) ([]setting, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	top, err := yamlfile.Parse(data)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	if top == nil || top.Tag == "!!null" {
		return nil, nil
	}
	if top.Kind != yaml.MappingNode {
		return nil, fmt.Errorf("%s:%d: want lines such as \"data-dir: /var/lib/app\"", path, top.Line)
	}
	var settings []setting
	for pair := range slices.Chunk(top.Content, 2) {
		key := pair[0]
		s := setting{flag: f.Lookup(key.Value), source: fmt.Sprintf("%s:%d", path, key.Line)}
		switch similar := similarFlag(f, key.Value); {
		case s.flag == nil && similar != "":
			return nil, fmt.Errorf("%s: unknown key %q; did you mean %s?", s.source, key.Value, similar)
		case s.flag == nil || key.Value == configFlag || !isSetting(s.flag):
			return nil, fmt.Errorf("%s: unknown key %q: want the name of one of this command's flags", s.source, key.Value)
		}
		if s.values, err = flagValues(s.flag, pair[1]); err != nil {
			return nil, fmt.Errorf("%s: %s: %w", s.source, key.Value, err)
		}
		settings = append(settings, s)
	}
	return settings, nil
}

// flagValues returns a value from the config file as it would be written on the command line.
func flagValues(flag *pflag.Flag, node *yaml.Node) ([]string, error) {
	if node.Kind == yaml.ScalarNode && node.Tag != "!!null" {
		return []string{node.Value}, nil
	}
	_, repeatable := flag.Value.(pflag.SliceValue)
	typeName := flag.Value.Type()
	takesList := node.Kind == yaml.SequenceNode && (repeatable || typeName == "func")
	takesMap := node.Kind == yaml.MappingNode && strings.HasPrefix(typeName, "stringTo")
	if !takesList && !takesMap {
		return nil, errors.New("want one value, as on the command line")
	}
	var values []string
	for i, item := range node.Content {
		switch {
		case item.Kind != yaml.ScalarNode:
			return nil, fmt.Errorf("line %d: want a plain value", item.Line)
		case takesMap && i%2 == 1:
			values[len(values)-1] += "=" + item.Value
		default:
			values = append(values, item.Value)
		}
	}
	if typeName == "func" {
		return []string{strings.Join(values, ",")}, nil
	}
	return values, nil
}

// choice is a flag with a few possible values.
type choice struct {
	into    *string
	allowed []string
}

// Choice returns a flag that takes one of some values.
func Choice(into *string, allowed []string) pflag.Value { return &choice{into: into, allowed: allowed} }

func (c *choice) String() string { return *c.into }
func (c *choice) Type() string   { return strings.Join(c.allowed, "|") }

func (c *choice) Set(value string) error {
	if !slices.Contains(c.allowed, value) {
		return fmt.Errorf("want %s", strings.Join(c.allowed, " or "))
	}
	*c.into = value
	return nil
}
