package unitset

import (
	"fmt"
	"strconv"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// command returns a command for the set, in quotes. It names the set, since a message is also read in lists of many.
func (s *snapshot) command(name string, flags ...string) string {
	words := append([]string{agentapi.CommandFor(name, s.setKind, s.set)}, flags...)
	return strconv.Quote(strings.Join(words, " "))
}

func (s *snapshot) overrule() string { return s.command("rollout continue") }

func (s *snapshot) adviseUndo() string { return s.unlessOwned("run " + s.command("rollout undo")) }

// unlessOwned returns the advice to undo a rollout, or names the controller that would restore the template after that.
func (s *snapshot) unlessOwned(undo string) string {
	if owner := metav1.GetControllerOf(s.set); owner != nil {
		return fmt.Sprintf("correct the template through %s %s", owner.Kind, owner.Name)
	}
	return undo
}
