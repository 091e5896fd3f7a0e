package command

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"sigs.k8s.io/yaml"

	"github.com/keelson-dev/keelson/cli/internal/cmdline"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
)

const (
	withControls    = "é\x1b[2J\a\r\x7f\u009b\u0085\u202e\nnext"
	escapedControls = `é\x1b[2J\a\r\x7f\u009b\u0085\u202e`
)

func outputOf(t *testing.T, run func(*remote) error, args ...string) string {
	var out bytes.Buffer
	cmd := withOutput(&cobra.Command{Use: "app", RunE: func(cmd *cobra.Command, _ []string) error { return run(&remote{cmd: cmd}) }})
	cmd.SetOut(&out)
	cmd.SetErr(&out)
	cmdline.Execute(t.Context(), cmd, args)
	return out.String()
}

func TestTextIsEscaped(t *testing.T) {
	for want, run := range map[string]func(*remote) error{
		"a   %s\nnext\n": func(r *remote) error {
			return printResult(r.cmd, nil, func(w io.Writer) { fmt.Fprintf(w, "a\t%s\n", withControls) })
		},
		"%s\\nnext\n": func(r *remote) error {
			return printResult(r.cmd, nil, func(w io.Writer) {
				printExplanation(w, &adminapi.Explanation{Controllers: []string{withControls}})
			})
		},
		"Requests: %s\\nnext\nall is well\n": func(r *remote) error {
			return printResult(r.cmd, nil, func(w io.Writer) {
				printExplanation(w, &adminapi.Explanation{Requests: []string{withControls}, Controllers: []string{"all is well"}})
			})
		},
		"waiting for %s\\nnext\ndone\n": func(r *remote) error {
			r.note("waiting for %s", withControls)
			return r.done("done")
		},
		"done: %s\\nnext\n": func(r *remote) error { return r.done("done: %s", withControls) },
		"app: first\n%s\n  next\n": func(*remote) error {
			return cmdline.EscapeError(errors.Join(errors.New("first"), apierrors.NewBadRequest(withControls)))
		},
		"app: %s\nnext\n": func(*remote) error { return errors.New(withControls) },
	} {
		require.Equal(t, fmt.Sprintf(want, escapedControls), outputOf(t, run))
	}
}

func TestDocumentsStayFaithful(t *testing.T) {
	want := map[string]any{"cause": withControls + "😀"}
	for _, format := range []string{"json", "yaml"} {
		var object bytes.Buffer
		require.NoError(t, (&printer{format: outputFormat{name: format}}).writeDocument(&object, want))
		result := outputOf(t, func(r *remote) error { return printResult(r.cmd, want, nil) }, "-o", format)
		for _, text := range []string{object.String(), result} {
			require.NotRegexp(t, `[\x00-\x09\x0b-\x1f\x7f-\x9f]`, text)
			var got map[string]any
			require.NoError(t, yaml.Unmarshal([]byte(text), &got))
			require.Equal(t, want, got)
		}
	}
}

func TestJoinersAreNotEscaped(t *testing.T) {
	const text = "\u0645\u06cc\u200c\u0631\u0648\u0645 👩\u200d💻"
	require.Equal(t, text, printable(text))
	require.Contains(t, outputOf(t, func(r *remote) error { return printResult(r.cmd, text, nil) }, "-o", "json"), text)
}
