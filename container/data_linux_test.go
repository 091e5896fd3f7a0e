package container_test

import (
	"fmt"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/container"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

// testData needs no mount namespace for a process.
func testData(t *testing.T, s *site) {
	s.start("")
	spec := s.script(`printf x >>data/starts; echo "new=$KEELSON_NEW_DATA $(cat data/starts)"; sleep 1000`)
	spec.Container.Dir, spec.Container.Mounts = ".", []container.Mount{{Path: "data", Data: true}}
	s.submit("without", spec)
	require.Contains(t, s.await("without", agent.UnitStatus.Ended).Message, "set Needs.Data.Keep")

	spec.Needs.Data.Keep = true
	s.submit("j", spec)
	s.awaitLog("j", "new=true x\n")
	s.await("j", agent.UnitStatus.Available)
	s.edit("j", func(spec *jobSpec) { spec.Needs.Suspended = true })
	s.await("j", func(now agent.UnitStatus) bool { return now.Phase == agent.Waiting })
	s.edit("j", func(spec *jobSpec) { spec.Needs.Suspended = false })
	s.await("j", agent.UnitStatus.Available)
	s.awaitLog("j", "new= xx\n")
}

func testOwnerOfData(t *testing.T, s *site) {
	if s.image == "" {
		testenv.NeedMountNamespace(t)
	}
	s.start("")
	spec := s.script(`touch data/own; cd -P data; for f in ../owner.json ../../../pki; do test ! -e $f || echo sees $f; done; echo done`)
	spec.Needs.Data.Keep, spec.Container.Dir, spec.Container.Mounts = true, ".", []container.Mount{{Path: "data", Data: true}}
	s.submit("j", spec)
	require.Equal(t, "done\n", s.awaitLog("j", "done"))
}

func testDataOfAnotherUser(t *testing.T, s *site) {
	if s.image == "" {
		testenv.NeedMountNamespace(t)
	}
	s.start("")
	uid := os.Geteuid()
	if uid == 0 {
		uid = 1234
	}
	spec := s.script(`echo shared >db/file; stat -c '%u %a' /data; cat /data/file; ln -s / db/link`)
	spec.Needs.Data.Keep, spec.Container.User, spec.Container.Dir = true, fmt.Sprint(uid), "."
	spec.Container.Mounts = []container.Mount{{Path: "/data", Data: true, Dir: "pg"}, {Path: "db", Data: true, Dir: "pg"}}
	spec.Needs.Policy.Restart = agent.Always
	s.submit("j", spec)
	s.awaitLog("j", fmt.Sprintf("%d 700\nshared\n", uid))
	s.await("j", func(now agent.UnitStatus) bool { return now.LastStop() != nil })

	s.edit("j", func(spec *jobSpec) { spec.Container.Mounts[0].Dir = "pg/link" })
	status := s.await("j", func(now agent.UnitStatus) bool { return now.Reason == "StartError" })
	require.Contains(t, status.Message, "pg/link in the unit's data is a file or a symbolic link")
}
