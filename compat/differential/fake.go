package main

import (
	"context"
	"sync"
	"time"

	"k8s.io/client-go/rest"

	"github.com/keelson-dev/keelson/apiserver/client/restconfig"
	"github.com/keelson-dev/keelson/apiserver/crd"
	"github.com/keelson-dev/keelson/compat/oracle"
	"github.com/keelson-dev/keelson/controller/fake"
)

// fakeLimits lists what a strict fake client's server lacks on purpose.
var fakeLimits = []excuse{
	{"Its user has another name, and no certificate.", ".*/(certificatesigningrequests|selfsubjectreviews)(/.*)?",
		`(value of|missing) \S*(spec|userInfo)\.(username|extra)$`},
	{"It has no RBAC.", "authorization.k8s.io/.*", `(value of|missing|extra) body\.status`},
	{"It has no node agents.", "v1/(pods|nodes|services)/(log|exec|attach|portforward|proxy)", `status 503, not `},
	{"It has no aggregated API servers.", "apiregistration.k8s.io/.*", `status (404|0), not `},
	{"No controller writes the status of a FlowSchema.", "flowcontrol.apiserver.k8s.io/v1/flowschemas(/status)?",
		`(owner missing:|missing|value of) \S*status\.conditions$|resourceVersion unchanged is true`},
	{"It starts without FlowSchemas and priority levels.", "flowcontrol.apiserver.k8s.io/.*", `status 404, not 422`},
}

// fakeLimit returns the reason for a symptom that only a fake client has, or "".
func fakeLimit(s symptom) string {
	if reason := reasonFor(fakeLimits, s); reason != "" {
		return "A limit of the fake client: " + reason
	}
	return ""
}

// fakeServer is the server of a strict fake client, in this process. Sequences create their own CRDs, so it has a controller that
// establishes them, which a fake client lacks.
type fakeServer struct {
	oracle.Server

	stop       context.CancelFunc
	controller sync.WaitGroup
}

func startFake(ctx context.Context) (*fakeServer, error) {
	cfg, err := fake.RESTConfig(fake.NewClientBuilder().Strict().Build())
	if err != nil {
		return nil, err
	}
	s := &fakeServer{Base: cfg.Host}
	if s.Client, err = rest.HTTPClientFor(cfg); err != nil {
		return nil, err
	}

	c, err := restconfig.Client(cfg)
	if err != nil {
		return nil, err
	}
	controller, err := crd.NewController(c, crd.New(crd.Config{}), nil)
	if err != nil {
		return nil, err
	}
	ctx, s.stop = context.WithCancel(ctx)
	s.controller.Go(func() { _ = controller.Run(ctx) }) // It fails only when it runs twice.
	return s, nil
}

func (*fakeServer) Exited() bool { return false }
func (*fakeServer) Log() string  { return "" }

// Close reports no CPU time, since the server has no process of its own.
func (s *fakeServer) Close() time.Duration {
	s.stop()
	s.controller.Wait()
	return 0
}
