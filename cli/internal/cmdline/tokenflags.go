package cmdline

import (
	"errors"
	"os"
	"regexp"
	"strings"

	"github.com/spf13/pflag"

	"github.com/keelson-dev/keelson/internal/certs/clustersecret"
)

// SecretFlags defines --NAME for a token, and --NAME-file, which keeps it out of the process list. Both also take the whole line that
// "token create" prints.
func SecretFlags(f *pflag.FlagSet, into *string, name, usage string) {
	token := &tokenValue{into: into, flags: f, name: name}
	f.Var(token, name, usage)
	f.Var(&tokenFile{secretFile{into: new(string)}, token}, name+"-file", "file that holds the "+name)
	Alternatives(f, name, name+"-file")
}

// SecretOf returns the variable of a flag that SecretFlags has just defined.
func SecretOf(f *pflag.FlagSet, name string) *string { return f.Lookup(name).Value.(*tokenValue).into }

// tokenValue is a flag that never shows its value.
type tokenValue struct {
	into  *string
	flags *pflag.FlagSet
	name  string
}

// printedFlags matches the flags of joinFlagsLine, even if they are spread over the lines of a script.
var printedFlags = regexp.MustCompile(`(?:^|\s)--?(join|ca-hash|token)[\s=]+(\S+)`)

// joinLine matches an argument that consists of several such flags.
var joinLine = regexp.MustCompile(`^\s*--(join|ca-hash|token)[\s=]+\S+(\s+--(join|ca-hash|token)[\s=]+\S+)+\s*$`)

func (*tokenValue) String() string { return "" }
func (*tokenValue) Type() string   { return "string" }

// Set never fails, because pflag's error would quote the token.
func (t *tokenValue) Set(text string) error {
	*t.into = trim(text)
	var others []string
	for _, match := range printedFlags.FindAllStringSubmatch(*t.into, -1) {
		if name, value := match[1], trim(match[2]); name == "token" {
			*t.into = value
		} else {
			others = append(others, name, value)
		}
	}
	annotate(t.flags.Lookup(t.name), implies, others)
	return nil
}

type tokenFile struct {
	secretFile
	token *tokenValue
}

func (t *tokenFile) Set(path string) error {
	if err := t.secretFile.Set(path); err != nil {
		return err
	}
	err := t.token.Set(*t.into)
	if strings.Contains(*t.token.into, "\n") || strings.Count(*t.into, "--token") > 1 {
		return errors.New(`want a file with only one token, or with the line that "token create" prints`)
	}
	return err
}

// memberLine matches what "token create member" prints.
var memberLine = regexp.MustCompile(`(?s)-join[\s=].*\bmember\.[a-z0-9]{26}\b`)

// hasMemberLine reports whether the variable of --token has such a line, or that of --token-file names a file with one.
func hasMemberLine(flag *pflag.Flag, variable string) bool {
	if flag.Name != "token-file" {
		return flag.Name == "token" && memberLine.MatchString(os.Getenv(variable))
	}
	path := PathVariable(variable)
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() { // a pipe can be read only once
		return false
	}
	var text string
	return SecretFile(&text).Set(path) == nil && memberLine.MatchString(text)
}

// tokens matches join tokens and member tokens. The first group is not secret.
var tokens = regexp.MustCompile(`\b([a-z0-9]{6}\.)(?:[a-z0-9]{16}|[a-z0-9]{26})\b`)

// redactTokens redacts an error that quotes a value which may accidentally contain a token or a secret.
func redactTokens(err error) error {
	if text := tokens.ReplaceAllString(clustersecret.Redact(err.Error()), "${1}***"); text != err.Error() {
		return errors.New(text)
	}
	return err
}
