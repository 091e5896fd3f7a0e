package membership

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/store"
)

func TestOnlyARunningMemberIsOutdated(t *testing.T) {
	below := []string{"https://b", levelPrefix + "3"}
	for name, test := range map[string]struct {
		member store.MemberStatus
		want   bool
	}{
		"current":       {member: store.MemberStatus{Known: true, ClientURLs: []string{LevelURL()}}},
		"later":         {member: store.MemberStatus{Known: true, ClientURLs: []string{levelPrefix + "12"}}},
		"agentless":     {member: store.MemberStatus{Known: true, ClientURLs: []string{AgentlessLevelURL()}}},
		"no level":      {member: store.MemberStatus{Known: true}},
		"below":         {member: store.MemberStatus{Known: true, ClientURLs: below}, want: true},
		"below, down":   {member: store.MemberStatus{ClientURLs: below}},
		"below, failed": {member: store.MemberStatus{Known: true, Failure: "its disk has failed", ClientURLs: below}},
	} {
		require.Equal(t, test.want, outdated(test.member), name)
	}
}

func TestLevelsAreThoseThatTheLatestReleaseReads(t *testing.T) {
	require.Equal(t, "keelson://level/4", LevelURL())
	require.Equal(t, "keelson://agentless-level/4", AgentlessLevelURL())
}
