package agent_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
	certificatesv1 "k8s.io/api/certificates/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

const trustLabel = agent.ReservedLabelPrefix + "trust"

var (
	prodTrust = map[string]string{trustLabel: "prod"}
	admitted  = agent.Decision{Verdict: agent.Admit}
)

type enrollFunc = func(context.Context, agent.Enrollment) (agent.Decision, error)

// depot is a fleet whose machines may be held or denied.
type depot struct {
	*agenttest.Fleet
	t        *testing.T
	log      *zap.Logger // of the control plane and the agents
	warnings *observer.ObservedLogs
}

func inDepot(t *testing.T, decide enrollFunc, test func(*testing.T, *depot)) {
	synctest.Test(t, func(t *testing.T) {
		core, warnings := observer.New(zap.WarnLevel)
		cfg := farmConfig()
		cfg.Agents[0].Enroll, cfg.Logger, cfg.CertificateLifetime = decide, zap.New(core), 10*time.Minute
		test(t, &depot{Fleet: agenttest.New(t, cfg), t: t, log: cfg.Logger, warnings: warnings})
	})
}

func (d *depot) token(limits agent.TokenLimits) string {
	token, err := d.ControlPlane().LimitedAgentToken(d.t.Context(), machines.Kind(), time.Hour, limits)
	require.NoError(d.t, err)
	return token
}

func (d *depot) revokeToken(token string) {
	require.NoError(d.t, client.For(d.Client(), kind.Secret).Delete(d.t.Context(), "kube-system", "bootstrap-token-"+token[:6]))
}

func (d *depot) config(name, token string) agent.Config {
	m := machines.New()
	m.Name = name
	runner := agent.Runner[*job]{Kind: jobs, Run: func(ctx context.Context, _ *task) error {
		<-ctx.Done()
		return nil
	}}
	return agent.Config{Kind: machines.Kind(), Object: m, Token: token, Logger: d.log, Runners: []agent.AnyRunner{runner}}
}

func (d *depot) enroll(name, token string) *agenttest.Agent {
	return d.EnrollAgent(d.config(name, token))
}

func (d *depot) held() []agent.HeldEnrollment {
	held, err := d.ControlPlane().HeldEnrollments(d.t.Context())
	require.NoError(d.t, err)
	return held
}

func (d *depot) decide(e agent.HeldEnrollment, decision agent.Decision) error {
	return d.ControlPlane().DecideEnrollment(d.t.Context(), e.ID, decision)
}

// readyLabels returns the labels with which an agent is, or first becomes, ready.
func (d *depot) readyLabels(name string) map[string]string {
	d.t.Helper()
	return agenttest.WaitFor(d.Fleet, machines, "", name, func(m *machine) bool { return agent.Ready(m) }).Labels
}

func (d *depot) label(name, key, value string) {
	_, err := client.For(d.Client(), machines).Mutate(d.t.Context(), "", name, func(m *machine) error {
		m.Labels[key] = value
		return nil
	})
	require.NoError(d.t, err)
}

func (d *depot) requireTakeovers(want int) {
	d.t.Helper()
	events, err := client.For(d.Client(), kind.Event).List(d.t.Context())
	require.NoError(d.t, err)
	got := 0
	for _, e := range events.Items {
		if e.Reason == "AgentReplaced" && e.Type == corev1.EventTypeWarning && e.InvolvedObject.Kind == "Machine" {
			got++
		}
	}
	require.Equal(d.t, want, got)
	require.Equal(d.t, want, d.warnings.FilterMessageSnippet("taken over an agent's name").Len())
}

func TestEnrollmentIsHeldUntilDecided(t *testing.T) {
	inDepot(t, enroll, func(t *testing.T, d *depot) {
		token := d.token(agent.TokenLimits{})
		a, b, c := d.enroll("a", token), d.enroll("b", token), d.enroll("c", token)
		held := d.held()
		require.Len(t, held, 3)
		require.Equal(t, agent.HeldEnrollment{
			ID: held[0].ID, Resource: "machines.example.com", Name: "a", TokenID: token[:6], Reason: "new machines need approval",
			Since: held[0].Since,
		}, held[0])
		a.Crash()
		a.Restart()
		d.RestartControlPlane()
		d.Advance(2 * time.Minute)
		require.Equal(t, held, d.held())
		require.Nil(t, a.Agent())
		require.Equal(t, 4, d.warnings.FilterField(zap.String("reason", held[0].Reason)).Len(), "each process says why it waits")

		require.ErrorContains(t, d.decide(held[0], agent.Decision{Verdict: agent.Hold}), "want one of")
		require.NoError(t, d.decide(held[0], agent.Decision{Verdict: agent.Admit, Labels: prodTrust}))
		require.Equal(t, "prod", d.readyLabels("a")[trustLabel])
		require.NoError(t, d.decide(held[1], agent.Decision{Verdict: agent.Deny, Reason: "not ours"}))
		require.ErrorContains(t, b.Wait(), "not ours")
		require.True(t, apierrors.IsNotFound(d.decide(held[1], admitted)))

		a.Crash()
		d.Advance(2 * timeout)
		require.ErrorContains(t, d.enroll("a", token).Wait(), "delete the old machine first")
		d.requireTakeovers(0)

		d.revokeToken(token)
		require.ErrorContains(t, d.decide(held[2], admitted), "has expired or was revoked")
		d.Advance(time.Minute)
		require.Empty(t, d.held())
		require.ErrorContains(t, c.Wait(), "does not accept the token")
	})
}

func TestEnrollmentIsHeldAcrossAFailover(t *testing.T) {
	testenv.Long(t)
	synctest.Test(t, func(t *testing.T) {
		var leader atomic.Int64
		s := newSite(t, 3, func(s *site, i int, cfg *controlplane.Config) {
			s.byMemberConfig(i, cfg)
			cfg.Agents[0].Enroll = func(ctx context.Context, e agent.Enrollment) (agent.Decision, error) {
				leader.Store(int64(i))
				return enroll(ctx, e)
			}
		})
		cfg := s.agentConfig("a", t.TempDir(), s.token)
		cfg.Servers, cfg.Dial = []string{"https://" + balancerAddress}, s.dialFromNAT
		join := background(t, func(ctx context.Context) error {
			a, err := agent.Join(ctx, cfg)
			if err != nil {
				return err
			}
			return a.Close()
		})
		pass(5 * time.Second)
		held, err := s.cp.HeldEnrollments(t.Context())
		require.NoError(t, err)
		require.Len(t, held, 1)

		first := leader.Load()
		require.NoError(t, s.stops[first]())
		pass(timeout)
		require.NotEqual(t, first, leader.Load())
		follower := s.planes[3-first-leader.Load()]
		require.NoError(t, follower.DecideEnrollment(t.Context(), held[0].ID, admitted))
		pass(timeout)
		require.NoError(t, join())
	})
}

func TestEnrollmentIsHeldWhileTheApplicationFails(t *testing.T) {
	testenv.Long(t)
	var repaired atomic.Bool
	inDepot(t, func(ctx context.Context, e agent.Enrollment) (agent.Decision, error) {
		switch {
		case repaired.Load():
			return agent.Decision{Verdict: agent.Admit, Labels: prodTrust}, nil
		case e.Name == "panics":
			panic("a bug")
		case e.Name == "fails":
			return admitted, errors.New("the inventory is down")
		case e.Name == "wavers":
			return agent.Decision{Verdict: agent.Hold, Reason: time.Now().String()}, nil
		case e.Name == "hangs":
			<-ctx.Done()
			return admitted, ctx.Err()
		}
		return agent.Decision{}, nil
	}, func(t *testing.T, d *depot) {
		names := []string{"panics", "fails", "wavers", "hangs", "undecided"}
		for _, name := range names {
			d.enroll(name, "")
		}
		d.Advance(2 * time.Minute)
		require.Len(t, d.held(), len(names))
		repaired.Store(true)
		for _, name := range names {
			require.Equal(t, "prod", d.readyLabels(name)[trustLabel])
		}
	})
}

func TestTokenLimits(t *testing.T) {
	inDepot(t, nil, func(t *testing.T, d *depot) {
		for want, limits := range map[string]agent.TokenLimits{
			"-1 uses":          {Uses: -1},
			`the name "A_1"`:   {Name: "A_1"},
			"that begins with": {Labels: map[string]string{"trust": "prod"}},
			"a valid label":    {Labels: map[string]string{trustLabel: "a,b=c"}},
		} {
			_, err := d.ControlPlane().LimitedAgentToken(t.Context(), machines.Kind(), time.Hour, limits)
			require.ErrorContains(t, err, want)
		}
		token := d.token(agent.TokenLimits{Name: "a", Uses: 1, Labels: prodTrust})
		require.ErrorContains(t, d.enroll("b", token).Wait(), "only for the name a")
		a := d.enroll("a", token)
		require.Equal(t, "prod", d.readyLabels("a")[trustLabel])
		a.Crash()
		d.RestartControlPlane()
		d.Advance(2 * timeout)
		require.ErrorContains(t, d.enroll("a", token).Wait(), "used up")

		requests, err := client.For(d.Client(), kind.CertificateSigningRequest).List(t.Context())
		require.NoError(t, err)
		for _, req := range requests.Items {
			require.NotContains(t, req.Spec.Groups, agentapi.TokenGroup(machines.Kind().String()),
				"81e41234 admits that group without limits")
		}
	})
}

func TestTokenUsesAreExactUnderConcurrentApprovals(t *testing.T) {
	testenv.Long(t)
	inDepot(t, enroll, func(t *testing.T, d *depot) {
		token := d.token(agent.TokenLimits{Uses: 3})
		var all []*agenttest.Agent
		for i := range 8 {
			all = append(all, d.enroll(fmt.Sprint("m", i), token))
		}
		var operators sync.WaitGroup
		for i, e := range d.held() {
			if i < 4 {
				operators.Go(func() { _ = d.decide(e, admitted) })
				continue
			}
			req, err := client.For(d.Client(), kind.CertificateSigningRequest).Get(t.Context(), "", e.ID)
			require.NoError(t, err)
			req = req.DeepCopy() // as kubectl certificate approve does it
			approval := certificatesv1.CertificateSigningRequestCondition{
				Type: certificatesv1.CertificateApproved, Status: corev1.ConditionTrue,
			}
			req.Status.Conditions = append(req.Status.Conditions, approval)
			_, err = d.Client().Do(t.Context(), &client.Request{
				Verb: client.Update, Kind: kind.CertificateSigningRequest.Kind(), Subresource: "approval", Name: e.ID, Object: req,
			})
			require.NoError(t, err)
		}
		operators.Wait()
		d.Advance(2 * time.Minute)
		joined := 0
		for _, a := range all {
			if a.Agent() != nil {
				joined++
			} else {
				require.ErrorContains(t, a.Wait(), "used up (3 of 3")
			}
		}
		require.Equal(t, 3, joined)
	})
}

func TestTokenCountsARepeatedRequestOnce(t *testing.T) {
	testenv.Long(t)
	inDepot(t, enroll, func(t *testing.T, d *depot) {
		a := d.enroll("a", d.token(agent.TokenLimits{Uses: 1}))
		a.Crash()
		require.NoError(t, d.decide(d.held()[0], admitted))
		d.Advance(11 * time.Minute) // the certificate expires, and its request and the claim are deleted
		a.Restart()
		d.Advance(time.Second)
		require.NoError(t, d.decide(d.held()[0], admitted))
		d.readyLabels("a")
	})
}

func TestEnrollmentTakesOneRequest(t *testing.T) {
	inDepot(t, nil, func(t *testing.T, d *depot) {
		token := d.token(agent.TokenLimits{})
		d.Advance(time.Second)
		before, err := client.For(d.Client(), kind.CertificateSigningRequest).List(t.Context())
		require.NoError(t, err)
		d.enroll("a", token)
		d.readyLabels("a")
		after, err := client.For(d.Client(), kind.CertificateSigningRequest).List(t.Context())
		require.NoError(t, err)
		require.Len(t, after.Items, 1)
		t.Logf("the join took %d writes", after.Revision-before.Revision)
	})
}

func TestReservedLabelsCannotBeClaimed(t *testing.T) {
	inDepot(t, nil, func(t *testing.T, d *depot) {
		ctx, own := t.Context(), client.For(d.enroll("a", "").Agent().Client(), machines)
		m := machines.New()
		m.Name, m.Labels = "a", prodTrust
		require.ErrorContains(t, errOf(own.Create(ctx, m)), "may not register with the labels "+trustLabel)
		offer := func(m *machine) error {
			m.Status.Tools = prodTrust
			return nil
		}
		require.ErrorContains(t, errOf(own.MutateStatus(ctx, "", "a", offer)), "may not offer the labels")
		require.NoError(t, errOf(client.For(d.Client(), machines).MutateStatus(ctx, "", "a", offer)))
		require.NoError(t, errOf(client.For(d.Client(), jobs).Create(ctx, newJob("j", jobSpec{Needs: agent.Needs{Selector: prodTrust}}))))
		d.Advance(time.Minute)
		agenttest.WaitFor(d.Fleet, jobs, "default", "j", func(j *job) bool { return j.Status.Phase == agent.Waiting })
		d.label("a", trustLabel, "prod")
		agenttest.WaitFor(d.Fleet, jobs, "default", "j", func(j *job) bool { return j.Status.Available() })
	})
}

func TestReservedLabelsAreNotInherited(t *testing.T) {
	testenv.Long(t)
	inDepot(t, nil, func(t *testing.T, d *depot) {
		ctx, first := t.Context(), d.enroll("a", "")
		d.label("a", trustLabel, "prod")
		d.label("a", "rack", "7")
		secret := &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "key"}}
		require.NoError(t, errOf(client.For(d.Client(), kind.Secret).Create(ctx, secret)))
		needs := agent.Needs{Selector: prodTrust, Secrets: []string{"key"}, Policy: agent.Policy{OnLost: agent.Stay}}
		require.NoError(t, errOf(client.For(d.Client(), jobs).Create(ctx, newJob("j", jobSpec{Needs: needs}))))
		agenttest.WaitFor(d.Fleet, jobs, "default", "j", func(j *job) bool { return j.Status.Available() })
		read := func(a *agenttest.Agent) error {
			return errOf(client.For(a.Agent().Client(), kind.Secret).Get(ctx, "default", "key"))
		}
		d.label("a", trustLabel, "none")
		require.True(t, apierrors.IsForbidden(read(first)), "a binding is not enough")
		d.label("a", trustLabel, "prod")
		require.NoError(t, read(first))
		first.Crash()
		d.Advance(2 * timeout)

		zone := map[string]string{agent.ReservedLabelPrefix + "zone": "east"}
		token := d.token(agent.TokenLimits{Name: "a", Labels: zone})
		second := d.EnrollAgent(d.config("a", token), func(ctx context.Context, a *agent.Agent) error {
			m, err := client.For(a.Client(), machines).Get(ctx, "", "a")
			if err == nil && m.Labels[trustLabel] != "" {
				err = errors.New("it has its predecessor's label when Join returns")
			}
			return err
		})
		require.EqualValues(t, zone, agentapi.Reserved(d.readyLabels("a")))
		require.Equal(t, "7", d.readyLabels("a")["rack"])
		require.True(t, apierrors.IsForbidden(read(second)))
		agenttest.WaitFor(d.Fleet, jobs, "default", "j", func(j *job) bool { return j.Status.Phase == agent.Waiting })
		d.requireTakeovers(1)

		second.Crash()
		require.NoError(t, client.For(d.Client(), kind.Lease).Delete(ctx, "kube-system", "agent.a.machines.example.com"))
		first.Restart()
		d.Advance(timeout)
		m, err := client.For(d.Client(), machines).Get(ctx, "", "a")
		require.NoError(t, err)
		require.False(t, agent.Ready(m), "nor does the predecessor get the successor's")
	})
}

func TestReservedLabelsBelongToTheMachineThatGotThem(t *testing.T) {
	testenv.Long(t)
	inDepot(t, nil, func(t *testing.T, d *depot) {
		a, b := d.enroll("a", ""), d.enroll("b", "")
		require.NoError(t, errOf(client.For(d.Client(), machines).Mutate(t.Context(), "", "a", func(m *machine) error {
			m.Annotations[agentapi.InstanceAnnotation] = "predecessor" // as a takeover under 81e41234 leaves it
			return nil
		})))
		d.label("a", trustLabel, "prod")
		a.Crash()
		b.Crash()
		d.Advance(2 * timeout)
		a.Restart()
		require.Equal(t, "prod", d.readyLabels("a")[trustLabel])

		b = d.enroll("b", d.token(agent.TokenLimits{Name: "b", Labels: prodTrust}))
		d.label("b", trustLabel, "high")
		b.Crash()
		d.Advance(2 * timeout)
		b.Restart()
		require.Equal(t, "high", d.readyLabels("b")[trustLabel])
	})
}

func TestReservedLabelsOutlastAnEphemeralObject(t *testing.T) {
	testenv.Long(t)
	inDepot(t, nil, func(t *testing.T, d *depot) {
		cfg := d.config("a", d.token(agent.TokenLimits{Labels: prodTrust}))
		cfg.Ephemeral = true
		a := d.EnrollAgent(cfg)
		d.revokeToken(cfg.Token)
		d.Advance(11 * time.Minute) // it renews its certificates
		a.Stop()
		agenttest.WaitGone(d.Fleet, machines, "", "a")
		d.RestartControlPlane()
		a.Restart()
		require.Equal(t, "prod", d.readyLabels("a")[trustLabel])
	})
}

func TestAgentsEventsStayInTheirNamespace(t *testing.T) {
	inDepot(t, nil, func(t *testing.T, d *depot) {
		events := client.For(d.enroll("a", "").Agent().Client(), kind.Event)
		create := func(namespace, claimed string, finalizers ...string) error {
			return errOf(events.Create(t.Context(), &corev1.Event{
				ObjectMeta:     metav1.ObjectMeta{Namespace: namespace, GenerateName: "e-", Finalizers: finalizers},
				InvolvedObject: corev1.ObjectReference{APIVersion: "example.com/v1", Kind: "Machine", Namespace: claimed, Name: "a"},
			}))
		}
		require.NoError(t, create("default", ""))
		require.ErrorContains(t, create("kube-public", "kube-public"), "only about its own object")
		require.ErrorContains(t, create("default", "", "example.com/keep"), "may not have finalizers")
	})
}

func TestWarningsAboutWhatACertificateStillGives(t *testing.T) {
	inDepot(t, nil, func(t *testing.T, d *depot) {
		cfg := d.config("a", d.token(agent.TokenLimits{Labels: prodTrust}))
		cfg.Ephemeral = true
		d.EnrollAgent(cfg)
		const zone = agent.ReservedLabelPrefix + "zone"
		const advice = ": to prevent that, delete the agent, which then needs a token"
		d.label("a", zone, "east")
		warnings := func(req client.Request) []string {
			req.Kind, req.Name = machines.Kind(), "a"
			response, err := d.Client().Do(t.Context(), &req)
			require.NoError(t, err)
			return response.Warnings
		}
		unlabel := func(key string) []string {
			patch := `{"metadata":{"labels":{"` + key + `":null}}}`
			return warnings(client.Request{Verb: client.Patch, PatchType: "application/merge-patch+json", PatchData: []byte(patch)})
		}
		require.Empty(t, unlabel(zone))
		const regained = "the machine gets the labels " + trustLabel + "=prod back if it registers again"
		require.Equal(t, []string{regained + advice}, unlabel(trustLabel))
		require.Empty(t, warnings(client.Request{Verb: client.Delete}))
	})
}
