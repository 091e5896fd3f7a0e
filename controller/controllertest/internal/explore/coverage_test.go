package explore

import (
	"flag"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOwnArguments(t *testing.T) {
	defined := flag.NewFlagSet("", flag.ContinueOnError)
	defined.Func("wait", "", func(string) error { return nil })
	defined.Bool("buggy", false, "")
	defined.Bool("test.short", false, "")
	defined.String("test.run", "", "")
	args := strings.Fields("-test.run TestA -wait 1s -buggy --wait=2s -test.short")
	require.Equal(t, []string{"-wait=1s", "-buggy=true", "-wait=2s", "-test.short=true"}, ownArguments(defined, args))
}
