package apiserver

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keelson-dev/keelson/apiserver/wire"
	"github.com/keelson-dev/keelson/store"
)

// storeCheckTimeout bounds the check named etcd. It is the default of kube-apiserver's --etcd-readycheck-timeout.
const storeCheckTimeout = 2 * time.Second

// checks returns the parts of /healthz, /livez and /readyz. The store's check is named etcd, because probes and dashboards ask for that.
func (s *Server) checks() []wire.Check {
	return append([]wire.Check{
		{Name: "etcd", Run: s.checkStore, Live: s.checkStoreRuns},
		{Name: "caches", Run: s.checkCaches, ReadyOnly: true},
		{Name: "storage-space", Run: s.checkSpace, ReadyOnly: true, Advisory: true},
	}, s.cfg.Checks...)
}

// checkStore fails unless the store serves a linearizable read.
func (s *Server) checkStore(ctx context.Context) error {
	if err := s.quorum.err(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, storeCheckTimeout)
	defer cancel()
	if _, err := s.store.Revision(ctx); err != nil {
		return fmt.Errorf("read from the store: %w", err)
	}
	return nil
}

// checkStoreRuns fails when the store has stopped permanently. A lost quorum is no reason to restart a member.
func (s *Server) checkStoreRuns(ctx context.Context) error {
	status, err := s.store.Status(ctx)
	return errors.Join(err, status.Failure)
}

func (s *Server) checkCaches(context.Context) error {
	if !s.serving.Load() {
		return errors.New("the caches are being filled, or the server has stopped")
	}
	return s.checkVersions()
}

// checkSpace fails while the store has an alarm. It is advisory: a full cluster must stay reachable, so that objects can be deleted.
func (s *Server) checkSpace(ctx context.Context) error {
	status, err := s.store.Status(ctx)
	for _, alarm := range status.Alarms {
		err = errors.Join(err, alarmError(alarm))
	}
	return err
}

func alarmError(alarm store.Alarm) error {
	if alarm.Member == "" {
		return errors.New(alarm.Kind.String())
	}
	return fmt.Errorf("member %q: %v", alarm.Member, alarm.Kind)
}
