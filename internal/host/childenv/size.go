package childenv

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"strings"
	"syscall"
)

// CheckSize returns an error if Linux would reject one of the arguments or variables for its size. The error has no value, which may be
// a secret.
func CheckSize(args, env []string) error {
	limit := 32*os.Getpagesize() - 1 // MAX_ARG_STRLEN, less the final zero byte
	if name, size := largest(args, env); runtime.GOOS == "linux" && size > limit {
		return fmt.Errorf("%w: %s has %d bytes, and the limit is %d: pass it in a file", syscall.E2BIG, name, size, limit)
	}
	return nil
}

// Explain returns the error of starting a process, or a better one if the arguments and variables were too large.
func Explain(err error, args, env []string) error {
	if !errors.Is(err, syscall.E2BIG) {
		return err
	}
	if err := CheckSize(args, env); err != nil {
		return err
	}
	total := 0
	for _, list := range [][]string{args, env} {
		for _, text := range list {
			total += len(text) + 1
		}
	}
	name, size := largest(args, env)
	return fmt.Errorf("%w: the arguments and the environment have %d bytes, too many for the system's ARG_MAX; the largest is %s, with %d: "+
		"pass it in a file", syscall.E2BIG, total, name, size)
}

// largest describes the largest argument or variable. The size of a variable includes its name.
func largest(args, env []string) (name string, size int) {
	for i, arg := range args {
		if len(arg) > size {
			name, size = fmt.Sprintf("argument %d of the command", i), len(arg)
		}
	}
	for _, variable := range env {
		if len(variable) > size {
			key, _, _ := strings.Cut(variable, "=")
			name, size = fmt.Sprintf("the environment variable %.100s", key), len(variable)
		}
	}
	return name, size
}
