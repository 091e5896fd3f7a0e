package cmdline

import (
	"encoding/csv"
	"errors"
	"fmt"
	"math"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// AcceptCommonForms makes the flags of a command of this module and of its subcommands accept values as people type them, wherever they
// come from. A flag's type decides how, and a usage with `file`, `directory` or `socket` makes it a path.
func AcceptCommonForms(root *cobra.Command) {
	walk(root, func(cmd *cobra.Command) { wrapFlags(cmd, true) })
}

// wrapFlags wraps the values that are not wrapped yet. In an application's flags, any text may have a meaning already, so only
// pflag's Booleans, numbers and durations are wrapped, whose parsers reject the further forms.
func wrapFlags(cmd *cobra.Command, own bool) {
	wrap := func(flag *pflag.Flag) { wrapFlag(cmd, flag, own) }
	cmd.Flags().VisitAll(wrap)
	cmd.PersistentFlags().VisitAll(wrap)
}

func wrapFlag(cmd *cobra.Command, flag *pflag.Flag, own bool) {
	keepAsIs := flag.Name == additionsFlag || isLenient(flag) || (!own && !strings.HasPrefix(fmt.Sprintf("%T", flag.Value), "*pflag."))
	if keepAsIs {
		return
	}
	value := &lenientValue{Value: flag.Value, form: formOf(cmd, flag, own)}
	if value.rewrite == nil {
		return
	}
	if list, ok := flag.Value.(pflag.SliceValue); ok {
		flag.Value = lenientList{value, list}
	} else {
		flag.Value = value
	}
	switch { // the help omits these defaults only for pflag's own types
	case flag.DefValue == "[]" && value.Type() != "string":
		flag.DefValue = ""
	case flag.DefValue == "0s" && value.Type() == "duration":
		flag.DefValue = "0"
	}
}

// form is how a flag's value may be typed.
type form struct {
	rewrite func(string) (string, error) // converts it to the form that the flag's own parser takes
	want    string                       // replaces that parser's errors, unless it is empty
}

func formOf(cmd *cobra.Command, flag *pflag.Flag, own bool) form {
	placeholder, _ := pflag.UnquoteUsage(flag)
	typeName := flag.Value.Type()
	switch {
	case typeName == "bool":
		return form{rewriteBool, "true, false, yes or no"}
	case typeName == "duration":
		return form{rewrite: rewriteDuration}
	case slices.Contains([]string{"int", "int32", "int64"}, typeName):
		return form{rewriteText, "a whole number"}
	case !own, typeName == "stringArray", typeName == "format": // white space in a template is output
		return form{}
	case slices.Contains([]string{"file", "directory", "socket"}, placeholder), flag.Name == "backup-url":
		return form{rewrite: func(text string) (string, error) { return rewritePath(cmd, flag.Name, text) }}
	case flag.Name == "hosts":
		return form{rewrite: eachItem(rewriteHost)}
	case flag.Name == "join":
		return form{rewrite: eachItem(checkURL)}
	case flag.Name == "log-level":
		return form{rewriteText, "debug, info, warn or error"}
	case flag.Name == "healthz":
		return form{rewriteText, "an IP address and a port, such as 0.0.0.0:10256"}
	case typeName == "stringToString":
		return form{rewrite: eachItem(rewritePair)}
	case typeName == "func":
		return form{rewrite: eachItem(rewriteText)}
	case typeName == "stringSlice":
		return form{rewrite: func(text string) (string, error) { return rewriteList(text, rewriteText) }}
	}
	return form{rewrite: rewriteText}
}

type lenientValue struct {
	pflag.Value
	form
}

type lenientList struct {
	*lenientValue
	pflag.SliceValue
}

func isLenient(flag *pflag.Flag) bool {
	switch flag.Value.(type) {
	case *lenientValue, lenientList:
		return true
	}
	return false
}

func (v *lenientValue) Set(text string) error {
	text, err := v.rewrite(text)
	if err != nil {
		return err
	}
	if err = v.Value.Set(text); err != nil && v.want != "" {
		return errors.New("want " + v.want)
	}
	return err
}

// trim removes white space and quotes around a value. Unlike a shell, some readers of files with variables keep both.
func trim(text string) string {
	text = strings.TrimSpace(text)
	for _, quote := range []string{`"`, `'`} {
		if strings.Count(text, quote) == 2 && strings.HasPrefix(text, quote) && strings.HasSuffix(text, quote) {
			return strings.TrimSpace(text[1 : len(text)-1])
		}
	}
	return text
}

func rewriteText(text string) (string, error) { return trim(text), nil }

func rewriteBool(text string) (string, error) {
	switch text = strings.ToLower(trim(text)); text {
	case "yes", "y", "on":
		return "true", nil
	case "no", "n", "off":
		return "false", nil
	}
	return text, nil
}

func rewriteDuration(text string) (string, error) {
	d, err := ParseDuration(text)
	return d.String(), err
}

var yearsAndDays = regexp.MustCompile(`^(?:([0-9.]+)y)?(?:([0-9.]+)d)?([0-9.].*)?$`)

// ParseDuration is time.ParseDuration with the units that the commands print: d is 24 hours, and y is 365 days.
func ParseDuration(text string) (time.Duration, error) {
	text = trim(text)
	if d, err := time.ParseDuration(text); err == nil {
		return d, nil
	}
	invalid := errors.New("want a duration such as 90s, 15m, 1h30m, 7d or 1y, of at most 292y")
	parts := yearsAndDays.FindStringSubmatch(text)
	if parts == nil || text == "" {
		return 0, invalid
	}
	var total time.Duration
	for i, unit := range []struct {
		suffix string
		factor time.Duration
	}{{"h", 365 * 24}, {"h", 24}, {"", 1}} {
		if parts[i+1] == "" {
			continue
		}
		d, err := time.ParseDuration(parts[i+1] + unit.suffix)
		if err != nil || d > (math.MaxInt64-total)/unit.factor {
			return 0, invalid
		}
		total += d * unit.factor
	}
	return total, nil
}

// eachItem is rewriteList for items that never contain a comma, so that quotes may enclose the whole list.
func eachItem(rewrite func(string) (string, error)) func(string) (string, error) {
	return func(text string) (string, error) { return rewriteList(trim(text), rewrite) }
}

// rewriteList rewrites items that are separated by commas or line breaks, and drops empty ones. As in pflag, quotes protect a comma.
func rewriteList(text string, rewrite func(string) (string, error)) (string, error) {
	reader := csv.NewReader(strings.NewReader(strings.TrimSpace(text)))
	reader.TrimLeadingSpace, reader.FieldsPerRecord = true, -1
	lines, err := reader.ReadAll()
	if err != nil {
		return "", fmt.Errorf("want values separated by commas: %w", err)
	}
	var items []string
	for _, item := range slices.Concat(lines...) {
		if item = strings.TrimSpace(item); item == "" {
			continue
		}
		if item, err = rewrite(item); err != nil {
			return "", err
		}
		if strings.ContainsAny(item, "\",\n") {
			item = `"` + strings.ReplaceAll(item, `"`, `""`) + `"`
		}
		items = append(items, item)
	}
	return strings.Join(items, ","), nil
}

var hostName = regexp.MustCompile(`^[\w*][\w*.-]*$`)

// rewriteHost returns the name or address in a host, host:port or URL, since a certificate has only that.
func rewriteHost(item string) (string, error) {
	host := item
	if _, rest, isURL := strings.Cut(item, "://"); isURL {
		host, _, _ = strings.Cut(rest, "/")
	}
	if name, port, err := net.SplitHostPort(host); err == nil {
		if _, err := strconv.ParseUint(port, 10, 16); err == nil {
			host = name
		}
	}
	if ip, err := netip.ParseAddr(strings.Trim(host, "[]")); err == nil {
		return ip.WithZone("").String(), nil
	}
	if !hostName.MatchString(host) {
		return "", fmt.Errorf("%q: want DNS names or IP addresses separated by commas, such as api.example.com,10.0.0.1", item)
	}
	return host, nil
}

func checkURL(item string) (string, error) {
	if strings.ContainsFunc(item, unicode.IsSpace) {
		return "", errors.New("want only URLs, separated by commas, such as https://10.0.0.1:6443,https://10.0.0.2:6443")
	}
	return item, nil
}

func rewritePair(item string) (string, error) {
	key, value, ok := strings.Cut(item, "=")
	if !ok || strings.Contains(value, "=") {
		return "", fmt.Errorf("%q: want NAME=VALUE pairs separated by commas, such as zone=a,disk=ssd", item)
	}
	return strings.TrimSpace(key) + "=" + trim(value), nil
}
