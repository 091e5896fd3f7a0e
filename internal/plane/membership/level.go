package membership

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/store"
)

// A level counts the changes of the API that every member must support before anything may depend on them. Unlike the version of the
// store's formats, it commits the cluster to nothing, so a member can be rolled back.
const (
	currentLevel = 4
	floorLevel   = 4 // of release 896201d6, the oldest that this one runs with
)

const outdatedProblem = "it runs a release of Keelson older than 896201d6"

// levelPrefix begins the entry of store.Config.ClientURLs that has a member's level. That list is the only data that members of every
// release replicate about themselves, and replace at each start. Package etcdapi does not list the entry.
const levelPrefix = "keelson://level/"

// agentlessPrefix takes its place at a member without agents. Members of release 896201d6 reject the features of units unless all members
// have levelPrefix, so the two must differ until that release is no longer supported.
const agentlessPrefix = "keelson://agentless-level/"

// reportTime is how long a member that responds, in a cluster with a quorum, may take to replace its stored level. It tries every second.
const reportTime = 15 * time.Second

// LevelURL returns the entry that a member of this release adds to store.Config.ClientURLs if it has agents.
func LevelURL() string { return levelPrefix + strconv.Itoa(currentLevel) }

// AgentlessLevelURL returns that of a member without agents.
func AgentlessLevelURL() string { return agentlessPrefix + strconv.Itoa(currentLevel) }

// CheckFloor returns a Refusal if another member runs a release below the floor. A member that starts calls it before it serves.
//
// The store has the level of each member's previous start, so after a cold upgrade all look outdated. A level therefore counts only once
// its member has been running for reportTime without replacing it.
func CheckFloor(ctx context.Context, s *store.Store) error {
	status, err := s.Status(ctx)
	if err != nil || !slices.ContainsFunc(status.Members, belowFloor) { // which saves the probes
		return err
	}

	var since map[string]time.Time
	for {
		members, err := s.Probe(ctx)
		if err != nil {
			return err
		}
		hasQuorum := slices.ContainsFunc(members, func(m store.MemberStatus) bool { return m.Leader })
		suspects := map[string]time.Time{}
		for _, m := range members {
			if m.Name == s.Name() || !outdated(m) {
				continue
			}
			began, seen := since[m.Name]
			if !seen || !hasQuorum { // without a quorum, it cannot report
				began = time.Now()
			}
			if suspects[m.Name] = began; time.Since(began) >= reportTime {
				return refusef("cannot run with the member %s, because %s: upgrade all members to 896201d6 first, "+
					"or stop them all before you start this release", m.Name, outdatedProblem)
			}
		}
		if since = suspects; len(suspects) == 0 || !rungroup.Sleep(ctx, 200*time.Millisecond) {
			return ctx.Err()
		}
	}
}

// outdated reports whether a member is running, and has a level below the floor. One that is down may already have been upgraded.
func outdated(m store.MemberStatus) bool { return m.Known && m.Failure == "" && belowFloor(m) }

// belowFloor is false for a member that has no level.
func belowFloor(m store.MemberStatus) bool {
	for _, url := range m.ClientURLs {
		if text, found := strings.CutPrefix(url, levelPrefix); found {
			level, err := strconv.Atoi(text)
			return err == nil && level < floorLevel
		}
	}
	return false
}
