package command

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"net/url"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

func (p *Program) logsCommand() *cobra.Command {
	kinds := p.unitKinds("log")
	cmd := &cobra.Command{
		Use:     "logs [KIND/]NAME",
		Short:   "Print the output of the named " + kinds[0].Name,
		Long:    "Print the output of the named " + kinds[0].Name + ", or of another KIND that agents run.",
		Example: p.example("$0 logs build --tail 20", "$0 logs -f -n team "+singular(kinds[0])+"/build"),
		Args:    arguments(1, 1),
	}
	f := cmd.Flags()
	follow := f.BoolP("follow", "f", false, "wait for it to start, and keep printing until it stops")
	tailLines := f.Int("tail", -1, "print only this many `lines` from the end; not with --follow")
	tailBytes := f.Int64("tail-bytes", -1, "begin this many `bytes` before the end")
	alternatives(f, "tail", "follow")
	return p.remoteCommand(p.completeObjects(withNamespace(cmd), kinds), func(ctx context.Context, r *remote, args []string) error {
		k, name, err := findObject(kinds, args[0])
		if err != nil {
			return err
		}
		query := url.Values{}
		if *follow {
			query.Set("follow", "true")
		}
		if *tailBytes >= 0 {
			query.Set("tailBytes", strconv.FormatInt(*tailBytes, 10))
		}
		log, err := client.For(r.client, kind.Untyped(k)).Stream(ctx, r.namespaceOf(k), name, "log", query)
		if err != nil {
			return err
		}
		defer log.Close()
		if *tailLines >= 0 {
			return copyTail(cmd.OutOrStdout(), log, *tailLines)
		}
		if _, err := io.Copy(cmd.OutOrStdout(), log); ctx.Err() == nil || !*follow { // an interrupt is how following ends
			return err
		}
		return nil
	})
}

// copyTail copies the last n lines.
func copyTail(to io.Writer, from io.Reader, n int) error {
	var tail [][]byte
	lines := bufio.NewReader(from)
	for {
		line, err := lines.ReadBytes('\n')
		if len(line) > 0 {
			tail = append(tail, line)
			tail = tail[max(0, len(tail)-n):]
		}
		if errors.Is(err, io.EOF) {
			_, err = to.Write(bytes.Join(tail, nil))
			return err
		}
		if err != nil {
			return err
		}
	}
}
