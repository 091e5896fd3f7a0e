package cmdline

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"strings"

	"github.com/spf13/cobra"
)

// rewritePath is resolvePath for a flag. It warns of a path that is taken literally.
func rewritePath(cmd *cobra.Command, flag, text string) (string, error) {
	path, literal, err := resolvePath(text)
	if literal {
		fmt.Fprintf(cmd.ErrOrStderr(), "Warning: --%s uses %q literally, because a file or directory has exactly that name; "+
			"stop, move it to where it belongs, and start again\n", flag, text)
	}
	return path, err
}

// PathVariable is resolvePath for a variable that sets no flag. A path that cannot be resolved is left for its reader to report.
func PathVariable(name string) string {
	path, _, err := resolvePath(os.Getenv(name))
	if err != nil {
		return strings.TrimSpace(os.Getenv(name))
	}
	return path
}

// resolvePath trims and expands a path or a file URL, and trims any other URL. A path that exists as typed is left unchanged, since earlier
// releases took every path literally: a directory named ~ may hold a cluster, which must not be replaced by an empty one.
func resolvePath(text string) (path string, literal bool, err error) {
	if rest, ok := strings.CutPrefix(text, "file://"); ok {
		path, literal, err = resolvePath(rest)
		return "file://" + path, literal, err
	}
	if path = trim(text); strings.Contains(path, "://") {
		return path, false, nil
	}
	path, err = expandPath(path)
	for _, typed := range []string{text, trim(text)} {
		if (err != nil || typed != path) && mayExist(typed) {
			return typed, true, nil
		}
	}
	switch withCR := trim(text) + "\r"; {
	case err != nil || text == "":
	case path == "":
		err = errors.New("it is blank: want a path")
	case !mayExist(path) && mayExist(withCR):
		err = fmt.Errorf("%q exists, with a carriage return from a file with CRLF: rename it to %s, or remove it", withCR, path)
	}
	return path, false, err
}

func mayExist(path string) bool {
	_, err := os.Lstat(path)
	return err == nil || errors.Is(err, fs.ErrPermission)
}

// pathVariables matches ${NAME}, and $NAME where it begins an element of a path. Any other $ is part of a name.
var pathVariables = regexp.MustCompile(`\$\{[A-Za-z_]\w*\}|(^|/)\$[A-Za-z_]\w*`)

// expandPath replaces a leading ~ and variables, as a shell would.
func expandPath(path string) (_ string, err error) {
	var home string
	if rest, ok := strings.CutPrefix(path, "~"); ok {
		if rest != "" && !os.IsPathSeparator(rest[0]) {
			return "", errors.New("~ can only stand for this user's home directory: want ~/PATH, or an absolute path")
		}
		if home, err = os.UserHomeDir(); err != nil {
			return "", fmt.Errorf("%w: want an absolute path", err)
		}
		path = rest
	}
	path = pathVariables.ReplaceAllStringFunc(path, func(match string) string {
		return os.Expand(match, func(name string) string {
			value := os.Getenv(name)
			if value == "" {
				err = cmp.Or(err, fmt.Errorf("$%s is not set: set it, or use an absolute path", name))
			}
			return value
		})
	})
	return home + path, err
}
