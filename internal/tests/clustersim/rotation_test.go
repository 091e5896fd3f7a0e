package clustersim_test

import (
	"context"
	"errors"
	"time"

	"github.com/keelson-dev/keelson"
)

// advanceRotation takes the next step in rotating the CA at one control plane, and reports whether that ended the rotation.
func (s *simulation) advanceRotation(ctx context.Context, begin bool) (ended bool, err error) {
	proc := s.anyPlane().running.Load()
	if proc == nil {
		return false, errors.New("the control plane is down")
	}
	status, err := proc.cluster.CAStatus(ctx)
	if err != nil || (status.Step == "" && !begin) {
		return err == nil, err
	}
	step := map[string]string{"": "trust", "trust": "issue", "issue": "retire"}[status.Step]
	err = proc.cluster.RotateCA(ctx, keelson.CARotation{Step: step})
	s.notef("CA rotation: %s (error: %v)", step, err)
	return err == nil && step == "retire", err
}

// rotateCA attempts a few steps. Other faults may fail them, and find the rotation in any phase.
func (s *simulation) rotateCA() {
	for range 1 + s.rand.IntN(3) {
		ctx, cancel := context.WithTimeout(s.ctx, 2*time.Second)
		_, _ = s.advanceRotation(ctx, true) // finishRotation takes the steps that fail here
		cancel()
		s.sleep(s.raceOrSpan(time.Second))
	}
}

// finishRotation checks that a rotation in progress can end without force, and locks no node out.
func (s *simulation) finishRotation() {
	if s.counted(caRotation) == 0 {
		return
	}
	s.eventually("the CA rotation ends", convergeBound, func(ctx context.Context) error {
		ended, err := s.advanceRotation(ctx, false)
		if err == nil && !ended {
			err = errors.New("steps remain")
		}
		return err
	})
}
