package kubelet

import (
	"fmt"
	"strings"
)

// maxEnvFile limits how much of an environment file is read.
const maxEnvFile = 64 << 10

// envFileValue finds a variable in a file of NAME='VALUE' lines, the one form of assignment that all shells parse the same way: the value
// is in single quotes and may span lines. Empty lines, comments and NAME= without a value are allowed. Source: KEP-3721.
func envFileValue(text, key string) (string, error) {
	rest := text
	bad := func(what string) error { // without the line itself, which may hold a secret
		return fmt.Errorf("line %d %s: want NAME='VALUE'", strings.Count(text[:len(text)-len(rest)], "\n")+1, what)
	}
	for rest != "" {
		rest = strings.TrimLeft(rest, " \t\r\n")
		if rest == "" {
			break
		}
		line, after, _ := strings.Cut(rest, "\n")
		if strings.HasPrefix(line, "#") {
			rest = after
			continue
		}
		name, value, ok := strings.Cut(line, "=")
		if !ok || name == "" || strings.ContainsAny(name, " \t'\"") {
			return "", bad("is no assignment")
		}
		value = strings.TrimRight(value, "\r")
		if value == "" || value[0] == ' ' || value[0] == '\t' {
			if name == key {
				return "", nil
			}
			rest = after
			continue
		}
		if value[0] != '\'' {
			return "", bad("has a value without single quotes")
		}
		value, after, ok = strings.Cut(rest[len(name)+2:], "'")
		if !ok {
			return "", bad("has a value without a closing quote")
		}
		trailing, after, _ := strings.Cut(after, "\n")
		if t := strings.TrimSpace(trailing); t != "" && t[0] != '#' {
			return "", bad("has text after the value")
		}
		if name == key {
			return value, nil
		}
		rest = after
	}
	return "", fmt.Errorf("no variable %s: %w", key, errAbsent)
}
