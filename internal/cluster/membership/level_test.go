package membership

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/store"
)

func TestCheckLevel(t *testing.T) {
	const earlier = "the member b runs an earlier release"
	for name, test := range map[string]struct {
		other store.MemberStatus
		want  string
	}{
		"current, and down": {store.MemberStatus{Voter: true, Version: 1, ClientURLs: []string{"https://b", LevelURL()}}, ""},
		"later":             {store.MemberStatus{Voter: true, Version: 1, ClientURLs: []string{levelPrefix + "12"}}, ""},
		"earlier":           {store.MemberStatus{Voter: true, Known: true, Version: 1, ClientURLs: []string{"https://b"}}, earlier},
		"earlier, and down": {store.MemberStatus{Voter: true, Version: 1}, earlier},
		"earlier, joining":  {store.MemberStatus{Version: 1}, earlier},
		"only added":        {store.MemberStatus{}, ""},
		"never started":     {store.MemberStatus{Voter: true}, "the member b has not reported its release yet"},
	} {
		test.other.Name = "b"
		self := store.MemberStatus{Peer: store.Peer{Name: "a"}, Voter: true} // its own report may be on its way
		if err := checkLevel([]store.MemberStatus{self, test.other}, "a", agentapi.CurrentLevel); test.want == "" {
			require.NoError(t, err, name)
		} else {
			require.EqualError(t, err, test.want, name)
		}
	}
}
