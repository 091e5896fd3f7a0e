package clustersim_test

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/plane/membership"
	"github.com/keelson-dev/keelson/store"
)

// growByToken turns a standalone control plane into three members. Three join, with crashes on either side, and one is removed again.
func (s *simulation) growByToken() {
	first := s.planes()[0]
	join := controlplane.JoinConfig{Servers: []string{"https://" + first.host + ":" + apiPort}}
	if !s.eventually("a member token is issued", startBound, func(ctx context.Context) (err error) {
		if join.CAHash, err = first.cluster().CAHash(ctx); err == nil {
			join.Token, err = first.cluster().MemberToken(ctx, time.Hour)
		}
		return err
	}) {
		return
	}
	for number := 2; number <= 4; number++ {
		name := fmt.Sprint("member-", number)
		added := &plane{sim: s, name: name, host: fmt.Sprint("10.0.0.", number), dir: filepath.Join(s.dir, name), join: join}
		added.join.Name = name
		s.members.Store(new(append(slices.Clone(s.planes()), added)))
		added.start()
		for s.rand.IntN(3) > 0 {
			s.sleep(upTo(s.rand, pick(s.rand, 50*time.Millisecond, 500*time.Millisecond, 2*time.Second)))
			victim := pick(s.rand, first, added)
			victim.crash(s.rand.IntN(2) == 0)
			victim.start()
		}
		if !s.awaitPlanes() {
			return
		}
		added.join = controlplane.JoinConfig{} // from now on, it must come back without a token
	}

	old := s.anyPlane()
	name := old.name
	if old == first {
		name = store.FirstMember
	}
	if s.rand.IntN(2) == 0 {
		old.crash(true)
	} else {
		old.running.Load().mayEnd.Store(true)
	}
	other := s.otherPlane(old)
	s.eventually(name+" is removed", startBound, func(ctx context.Context) error {
		if err := other.cluster().RemoveMember(ctx, name); !errors.Is(err, membership.ErrNotFound) { // or an earlier attempt has succeeded
			return err
		}
		return nil
	})
	s.members.Store(new(slices.DeleteFunc(slices.Clone(s.planes()), func(p *plane) bool { return p == old })))
	old.stop()
	s.count(grewByToken, 1)
}
