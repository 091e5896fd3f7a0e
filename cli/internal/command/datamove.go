package command

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/keelson-dev/keelson/internal/unit/datacopy"
)

func (p *Program) dataMove() *cobra.Command {
	kinds := p.unitKinds("")
	cmd := &cobra.Command{
		Use:   "move ([KIND/]NAME | ID)",
		Short: "Take a unit with its data to another machine",
		Long: `Stop a unit once its set can spare it, copy its data to another machine, and wait until it is available there.
One that is asleep, suspended or has ended is not started. The ID of a Retained directory needs --to.
If the move fails or you interrupt it, the unit starts again where it was. "drain --move-data" empties a whole machine.`,
		Example: p.example("$0 data move " + singular(kinds[0]) + "/db-1 --to rack-2"),
		Args:    arguments(1, 1),
	}
	to := cmd.Flags().String("to", "", "the `name` of the machine that gets the data; without it, the scheduler chooses")
	cmd = p.completeObjects(withTimeout(withNamespace(cmd), 0), kinds)
	return p.remoteCommand(cmd, func(ctx context.Context, r *remote, args []string) error {
		pool, unit, id, err := r.findData(ctx, kinds, args[0])
		if err != nil {
			return err
		}
		subject := id
		if id == "" {
			subject = singular(unit.Kind) + "/" + unit.Name
		}
		printer := &movePrinter{remote: r, subject: subject}
		moved, err := r.dataPool(pool).Move(ctx, datacopy.Move{Unit: unit, ID: id, To: *to}, printer.print)
		switch {
		case err != nil && ctx.Err() != nil && printer.isBeforeCommit():
			return fmt.Errorf("the move is canceled, and the data stays on %s: %w", printer.last.From, err)
		case err != nil:
			return err
		case moved.Unchanged:
			return r.done("the data of %s is on %s already", subject, moved.Agent)
		}
		return r.done("moved %s to %s; its new ID is %s", subject, moved.Agent, moved.ID)
	})
}

// movePrinter prints the steps of one move that a user waits for, and periodically how much was copied.
type movePrinter struct {
	*remote
	subject string
	last    datacopy.MoveProgress
	printed time.Time
}

func (m *movePrinter) print(p datacopy.MoveProgress) {
	isNewStep := p.Step != m.last.Step
	m.last = p
	var text string
	switch {
	case p.Note != "":
		text = p.Note
	case p.Step == datacopy.StepCopying && isNewStep:
		text = fmt.Sprintf("copying from %s to %s", p.From, p.To)
	case p.Step == datacopy.StepCopying && time.Since(m.printed) >= time.Second:
		text = fmt.Sprintf("copied %s in %d file(s)", formatBytes(p.Bytes), p.Files)
	case !isNewStep:
	case p.Step == datacopy.StepStopping:
		text = "leaving " + p.From
	case p.Step == datacopy.StepStarting:
		text = fmt.Sprintf("%s has the data, %s in %d file(s)", p.To, formatBytes(p.Bytes), p.Files)
	case p.Step == datacopy.StepDone:
		text = "moved to " + p.To
	}
	if text != "" {
		m.printed = time.Now()
		m.note("%s: %s", m.subject, text)
	}
}

// isBeforeCommit reports whether the move has begun, and cannot complete without this client.
func (m *movePrinter) isBeforeCommit() bool {
	return m.last.Step != "" && m.last.Step != datacopy.StepCommitting && m.last.Step != datacopy.StepStarting
}
