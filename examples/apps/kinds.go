package main

import (
	"cmp"
	"strconv"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/container"
)

// AppSpec is what a user applies.
type AppSpec struct {
	// Script serves HTTP at 127.0.0.1:$PORT.
	Script string `json:"script" minLength:"1"`

	// Canary is a second version, which gets a share of the requests once it has become ready.
	Canary *Canary `json:"canary,omitempty"`

	// MaxInstances limits the instances of each version. Concurrency is how many requests one has before the next is woken.
	MaxInstances int32 `json:"maxInstances" minimum:"1"`
	Concurrency  int32 `json:"concurrency" minimum:"1"`

	// IdleSeconds is how long an instance runs without a connection. 0 means 60.
	IdleSeconds int32 `json:"idleSeconds,omitempty" minimum:"0"`

	// MinReadySeconds is how long each new instance must be ready before a rollout continues. Raise it to catch failures that are rare.
	MinReadySeconds int32 `json:"minReadySeconds,omitempty" minimum:"0"`
}

// Canary is a version on trial.
type Canary struct {
	Script  string `json:"script" minLength:"1"`
	Percent int32  `json:"percent" minimum:"0" maximum:"100"`
}

// AppStatus is written by the controller.
type AppStatus struct {
	Awake  int32  `json:"awake"`            // instances of both versions
	Canary string `json:"canary,omitempty"` // the script that the canary's set has rolled out

	Conditions []metav1.Condition `json:"conditions,omitempty" printColumn:"Ready"` // Ready once both sets are
}

// InstanceSpec is the template of a set.
type InstanceSpec struct {
	Script      string `json:"script"`
	IdleSeconds int32  `json:"idleSeconds,omitempty"`
}

type (
	App      = kind.Object[AppSpec, AppStatus]
	Instance = kind.Object[InstanceSpec, agent.UnitStatus]
	Track    = agent.Set[InstanceSpec]
)

var (
	apps      = kind.Must(kind.Define[AppSpec, AppStatus]("apps.example.com/v1", "App"))
	instances = kind.Must(kind.Define[InstanceSpec, agent.UnitStatus]("apps.example.com/v1", "Instance"))
	tracks    = kind.Must(agent.DefineSet[InstanceSpec](instances.Kind(), "Track"))
	machines  = kind.Must(kind.Define[struct{}, struct{}]("apps.example.com/v1", "Machine")).ClusterScoped()
)

func needs(i *Instance) agent.Needs {
	return agent.Needs{
		Ports:      []agent.Port{{Name: "http"}},
		SleepAfter: time.Duration(cmp.Or(i.Spec.IdleSeconds, 60)) * time.Second,
		Policy:     agent.Policy{Restart: agent.Always, GraceSeconds: 30},
	}
}

func describe(i *Instance) container.Spec {
	port := i.Status.Port("http")
	return container.Spec{
		Command: []string{"sh", "-ec", i.Spec.Script},
		Env:     map[string]string{"PORT": strconv.Itoa(port)},
		Dir:     ".",
		Startup: container.Probe{Port: port},
	}
}
