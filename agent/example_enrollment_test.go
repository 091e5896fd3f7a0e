package agent_test

import (
	"context"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
)

func enroll(_ context.Context, e agent.Enrollment) (agent.Decision, error) {
	switch {
	case e.Returning: // its certificate expired while it was off
		return agent.Decision{Verdict: agent.Admit}, nil
	case e.Replaces != nil:
		return agent.Decision{Verdict: agent.Deny, Reason: "delete the old machine first"}, nil
	}
	return agent.Decision{Verdict: agent.Hold, Reason: "new machines need approval"}, nil
}

// This example holds a new machine until an operator approves it.
func ExampleEnrollment() {
	dataDir := orExit(os.MkdirTemp("", "agent"))
	defer os.RemoveAll(dataDir)
	var running sync.WaitGroup
	defer running.Wait()
	ctx, stop := context.WithCancel(context.Background())
	defer stop()

	plane := orExit(controlplane.New(controlplane.Config{
		Listen: "127.0.0.1:0",
		Kinds:  []*kind.Kind{letters.Kind(), printers.Kind()},
		Agents: []controlplane.Agents{{Kind: printers.Kind(), Runs: []agent.AnyUnits{agent.Units[*Letter]{Kind: letters}}, Enroll: enroll}},
	}))
	running.Go(func() { exitOn(plane.Run(ctx)) })

	// The operator. Package cli has the commands "enrollment list" and "enrollment approve" for this.
	var operator sync.WaitGroup
	defer operator.Wait()
	operator.Go(func() {
		for range time.Tick(50 * time.Millisecond) {
			if held := orExit(plane.HeldEnrollments(ctx)); len(held) > 0 {
				fmt.Printf("%s is held: %s\n", held[0].Name, held[0].Reason)
				trusted := map[string]string{agent.ReservedLabelPrefix + "trust": "payroll"}
				exitOn(plane.DecideEnrollment(ctx, held[0].ID, agent.Decision{Verdict: agent.Admit, Labels: trusted}))
				return
			}
		}
	})

	// The machine, with a token for it alone. Join waits while it is held.
	printer := printers.New()
	printer.Name = "office"
	a := orExit(agent.Join(ctx, agent.Config{
		Servers: orExit(plane.Servers(ctx)),
		CAHash:  orExit(plane.CAHash(ctx)),
		Token:   orExit(plane.LimitedAgentToken(ctx, printers.Kind(), time.Hour, agent.TokenLimits{Name: "office", Uses: 1})),
		DataDir: dataDir,
		Kind:    printers.Kind(),
		Object:  printer,
	}))
	defer a.Close()
	fmt.Println("office has joined")

	// Output:
	// office is held: new machines need approval
	// office has joined
}
