package main

import (
	"errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/cron"
)

// Schedule creates an Array at each of its times.
type Schedule = kind.Object[ScheduleSpec, cron.Status]

// ScheduleSpec specifies when to run what.
type ScheduleSpec struct {
	cron.Spec `json:",inline"`
	Array     agent.SetSpec[WorkSpec] `json:"array"`
}

var scheduledArrays = cron.Schedules[ScheduleSpec, *agent.Set[WorkSpec]]{Kind: schedules, Runs: arrays, NewRun: newArray}

func newArray(s *Schedule) (*agent.Set[WorkSpec], error) {
	if s.Spec.Array.Completions == nil {
		return nil, errors.New("spec.array.completions is required: without it, each run would never end")
	}
	return &agent.Set[WorkSpec]{Spec: s.Spec.Array}, nil
}
