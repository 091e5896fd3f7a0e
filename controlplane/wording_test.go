package controlplane_test

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/wording"
)

func TestRemediesSuitTheProgram(t *testing.T) {
	type status struct {
		Conditions []metav1.Condition `json:"conditions,omitempty"`
	}
	const ownText = `cannot run "delete old files": the volumes "cache" and "logs" are busy`
	sites := kind.Must(kind.Define[struct{}, status]("example.com/v1", "Site"))
	for name, tc := range map[string]struct {
		ctx             context.Context
		backups, logged string
	}{
		"importer": {ctx: context.Background(), backups: "set Dir or Storage in Config.Backups", logged: "use the method ExplainObject"},
		"cli":      {ctx: wording.WithFlags(context.Background()), backups: "--backup-dir", logged: `run "explain"`},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				core, logs := observer.New(zap.WarnLevel)
				cp, err := controlplane.New(controlplane.Config{DataDir: t.TempDir(), Kinds: sites.Kinds(), Logger: zap.New(core)})
				require.NoError(t, err)
				ctx, stop := context.WithCancel(tc.ctx)
				done := make(chan error)
				go func() { done <- cp.Run(ctx) }()
				defer func() {
					stop()
					require.NoError(t, <-done)
				}()

				site := sites.New()
				site.Namespace, site.Name = "default", "broken"
				site, err = client.For(cp.Client(), sites).Create(ctx, site)
				require.NoError(t, err)
				site = sites.Copy(site)
				site.Status.Conditions = []metav1.Condition{
					{Type: "Stalled", Status: metav1.ConditionTrue, Reason: "Broken", Message: ownText, LastTransitionTime: metav1.Now()},
					{Type: "Ready", Status: metav1.ConditionFalse, Reason: "Broken", Message: ownText, LastTransitionTime: metav1.Now()},
				}
				_, err = client.For(cp.Client(), sites).UpdateStatus(ctx, site)
				require.NoError(t, err)
				time.Sleep(2 * time.Minute)

				current, _, err := cp.Problems(t.Context())
				require.NoError(t, err)
				at := slices.IndexFunc(current, func(p controlplane.Problem) bool { return p.Cause == "NoBackups" })
				require.NotEqual(t, -1, at, current)
				require.Contains(t, current[at].Remedy, tc.backups)
				begun := logs.FilterMessage("a problem has begun").FilterField(zap.String("cause", "ObjectUnhealthy")).All()
				require.Len(t, begun, 1)
				require.Contains(t, begun[0].ContextMap()["remedy"], tc.logged)

				// A message quotes users, whose text only looks like a command.
				require.Contains(t, begun[0].ContextMap()["problem"], ownText)
				at = slices.IndexFunc(current, func(p controlplane.Problem) bool { return p.Cause == "ObjectUnhealthy" })
				require.NotEqual(t, -1, at, current)
				require.Contains(t, current[at].Message, ownText)
			})
		})
	}
}
