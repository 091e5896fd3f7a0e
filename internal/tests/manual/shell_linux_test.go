package manual_test

import (
	"bufio"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

// useCheckout makes the reader's module build with this checkout, which needs no download and reuses the build cache.
const useCheckout = `go() {
	if [ "$*" = "mod tidy" ]; then rm -f go.work && command go work init . "$CHECKOUT"; else command go "$@"; fi
}`

// varying matches what differs between two runs: ages and other durations, and the generated names of a set's units.
var varying = regexp.MustCompile(`\b(\d+(\.\d+)?[hms])+\b|\bweb-[\w-]+`)

// shell is a reader's terminal.
type shell struct {
	t        *testing.T
	dir      string // the working directory
	outputs  string // a directory with the output of each command
	address  string // replaces the server's default address, which may be taken
	input    io.Writer
	statuses *bufio.Scanner
	commands int
}

func startShell(t *testing.T) *shell {
	testenv.Need(t, "a Go build cache that it can write to", "bash", "-c", `mkdir -p "$(go env GOCACHE)" && test -w "$(go env GOCACHE)"`)
	checkout, err := filepath.Abs("../../..")
	require.NoError(t, err)
	sh := &shell{t: t, dir: t.TempDir(), outputs: t.TempDir(), address: freeAddress(t)}
	bash := exec.Command("bash")
	bash.Dir = sh.dir
	bash.Env = append(os.Environ(), "CHECKOUT="+checkout, "KEELSON_LISTEN="+sh.address, "KUBECONFIG=", "GOWORK=")
	bash.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	sh.input, err = bash.StdinPipe()
	require.NoError(t, err)
	statuses, err := bash.StdoutPipe()
	require.NoError(t, err)
	sh.statuses = bufio.NewScanner(statuses)
	require.NoError(t, bash.Start())
	t.Cleanup(func() {
		assert.NoError(t, syscall.Kill(-bash.Process.Pid, syscall.SIGKILL))
		_ = bash.Wait() // reports the signal
	})
	if !*install {
		fmt.Fprintln(sh.input, useCheckout)
	}
	return sh
}

// freeAddress returns an address that stays free while the server restarts, since other tests use only 127.0.0.1 of that /16.
func freeAddress(t *testing.T) string {
	listener, err := net.Listen("tcp", fmt.Sprintf("127.0.%d.%d:0", 1+rand.N(250), 1+rand.N(250)))
	require.NoError(t, err)
	require.NoError(t, listener.Close())
	return listener.Addr().String()
}

// replay types the commands of a transcript, each of which begins with "$ " and is followed by its output. The output must be complete,
// except that of the go command and of background jobs.
func (sh *shell) replay(transcript string) {
	for _, step := range strings.Split("\n"+transcript, "\n$ ")[1:] {
		command, shown, _ := strings.Cut(step, "\n")
		sh.t.Log("$", command)
		want := sh.normalize(shown)
		foreground, inBackground := strings.CutSuffix(command, " &")
		switch {
		case inBackground:
			output := sh.run("%s >%s 2>&1 &", foreground)
			require.EventuallyWithT(sh.t, func(t *assert.CollectT) {
				text, err := os.ReadFile(output)
				require.NoError(t, err)
				require.Subset(t, sh.normalize(string(text)), want)
			}, 3*time.Minute, 20*time.Millisecond)
		case strings.HasPrefix(command, "./"):
			output := readFile(sh.t, sh.run("{ %s; } >%s 2>&1", command))
			require.Equal(sh.t, want, sh.normalize(output), "the output was:\n%s", output)
		default:
			output := readFile(sh.t, sh.run("{ %s; } >%s 2>&1", command))
			require.Subset(sh.t, sh.normalize(output), want)
		}
	}
}

// run formats a line with a command and a file for its output, and requires it to succeed. It returns that file.
func (sh *shell) run(format, command string) string {
	sh.commands++
	output := filepath.Join(sh.outputs, fmt.Sprint(sh.commands))
	require.NoError(sh.t, os.WriteFile(output, nil, 0o600))
	fmt.Fprintf(sh.input, format+"\necho $?\n", command, output)
	require.True(sh.t, sh.statuses.Scan(), "the shell has exited")
	require.Equal(sh.t, "0", sh.statuses.Text(), "the exit status of %s, which printed:\n%s", command, readFile(sh.t, output))
	return output
}

// normalize returns the lines of an output without their varying parts. It sorts them, since tables are ordered by generated names.
func (sh *shell) normalize(output string) []string {
	lines := []string{}
	for line := range strings.Lines(strings.ReplaceAll(output, sh.address, "127.0.0.1:6443")) {
		lines = append(lines, strings.Join(strings.Fields(varying.ReplaceAllString(line, "*")), " "))
	}
	slices.Sort(lines)
	return lines
}
