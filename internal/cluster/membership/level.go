package membership

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/store"
)

// levelPrefix begins the entry of store.Config.ClientURLs that has a member's level. That list is the only data that members of every
// release replicate about themselves, and replace at each start. So the level of a member is known while it is down, and disappears when
// the member is rolled back. Package etcdapi does not list the entry.
const levelPrefix = "keelson://level/"

// agentlessPrefix takes its place at a member without agents, which supports no feature of units whatever its release.
const agentlessPrefix = "keelson://agentless-level/"

// LevelURL returns the entry that a member of this release adds to store.Config.ClientURLs if it has agents.
func LevelURL() string { return levelPrefix + strconv.Itoa(int(agentapi.CurrentLevel)) }

// AgentlessLevelURL returns that of a member without agents.
func AgentlessLevelURL() string { return agentlessPrefix + strconv.Itoa(int(agentapi.CurrentLevel)) }

// CheckLevel returns an error that names a member below a level, or nil. It reads only memory, and lags about a second behind a start.
func CheckLevel(s *store.Store, want agentapi.Level) error {
	if s.Name() == "" {
		return nil
	}
	status, err := s.Status(context.Background())
	if err != nil {
		return fmt.Errorf("the releases of the members are not known: %w", err)
	}
	return checkLevel(status.Members, status.Name, want)
}

// HasMemberBelow reports whether a member has reported a lower level, for a feature that needs no agents. Unlike CheckLevel, it disregards
// a member that has not reported yet, so it suits only a feature that can be turned off again, and that a join must not interrupt.
func HasMemberBelow(s *store.Store, want agentapi.Level) bool {
	status, err := s.Status(context.Background())
	return err != nil || slices.ContainsFunc(status.Members, func(m store.MemberStatus) bool {
		return m.Version != 0 && cmp.Or(levelOf(m, levelPrefix), levelOf(m, agentlessPrefix)) < want
	})
}

func checkLevel(members []store.MemberStatus, self string, want agentapi.Level) error {
	for _, m := range members {
		switch started := m.Version != 0; {
		case m.Name == self:
		case !started && !m.Voter: // it serves nothing yet, and a join must not interrupt the use of a feature
		case !started:
			return fmt.Errorf("the member %s has not reported its release yet", m.Name)
		case levelOf(m, levelPrefix) < want:
			return fmt.Errorf("the member %s runs an earlier release", m.Name)
		}
	}
	return nil
}

func levelOf(m store.MemberStatus, prefix string) agentapi.Level {
	for _, url := range m.ClientURLs {
		if text, found := strings.CutPrefix(url, prefix); found {
			level, _ := strconv.Atoi(text) // 0 if it is malformed
			return agentapi.Level(level)
		}
	}
	return 0
}
