package agent_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

func TestMaskedLog(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		writes := make(chan string)
		finish := sync.OnceFunc(func() { close(writes) })
		defer finish()
		h := f.host("a", withRunner(agent.Runner[*job]{Run: func(_ context.Context, t *task) error {
			for _, secret := range []string{"password\n", "seven77", "", "first line\r\nend\r\n  second line\r\n", "ab\ncd\nef"} {
				t.Mask(secret)
			}
			for text := range writes {
				_, _ = io.WriteString(t.Log, text)
			}
			return nil
		}}))
		f.submit("j", jobSpec{})
		var log string
		expect := func(written string, wait time.Duration, added string) {
			t.Helper()
			writes <- written
			pass(wait)
			log += added
			require.Equal(t, log, f.output(nil))
		}
		expect("a password, seven77\n", 0, "a ***, ***\n")
		expect("second line; first line; end; ab\ncd\nef;", 0, "***; ***; end; ***;")
		expect("first line\r\nend\r\n  second line.", 0, "***.")
		expect("in parts: pass", 99*time.Millisecond, "in parts: ")
		expect("word and pa", 99*time.Millisecond, "*** and ")
		expect("ssword.", 0, "***.")

		expect("slowly: pas", 60*time.Millisecond, "slowly: ")
		expect("s", 40*time.Millisecond, "pass")
		expect("word.", 0, "***.")

		expect("at last: pass", 0, "at last: ")
		finish()
		pass(time.Second)
		require.Equal(t, log+"pass", f.output(nil))
		require.NoError(t, h.stop())
		require.Equal(t, log+"pass", f.output(nil), "the saved log")
	})
}

func TestTextsOfTheApplicationAreMasked(t *testing.T) {
	const password = "hunter2"
	leak := fmt.Errorf("%spostgres://app:%s@db", strings.Repeat(".", 2028), password) // the limit of a message falls into the password
	short := errors.New("postgres://app:" + password + "@db")
	wait := func(ctx context.Context, _ *task) error {
		<-ctx.Done()
		return nil
	}
	probed := func(p agent.Probes) agent.Runner[*job] {
		return agent.Runner[*job]{Run: wait, Probes: func(*task) agent.Probes { return p }}
	}
	failing := agent.Probe{Check: func(context.Context) error { return short }, Failures: 1}
	for name, runner := range map[string]agent.Runner[*job]{
		"Run":        {Run: func(context.Context, *task) error { return leak }},
		"panic":      {Run: func(context.Context, *task) error { panic(short) }},
		"Prepare":    {Run: wait, Prepare: func(context.Context, *task) error { return short }},
		"BeforeStop": {Run: wait, BeforeStop: func(context.Context, *task) error { return short }},
		"Probes":     {Run: wait, Probes: func(*task) agent.Probes { panic(short) }},
		"startup":    probed(agent.Probes{Startup: failing}),
		"readiness":  probed(agent.Probes{Readiness: failing}),
		"liveness":   probed(agent.Probes{Liveness: failing}),
		"Restart": {Run: func(ctx context.Context, t *task) error {
			if t.Unit.Status.Starts == 1 {
				t.Restart(short.Error())
			}
			return wait(ctx, t)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				secret := &corev1.Secret{Namespace: "default", Name: "db", Data: map[string][]byte{"password": []byte(password)}}
				_, err := client.For(f.cp.Client(), kind.Secret).Create(t.Context(), secret)
				require.NoError(t, err)
				prepare := runner.Prepare
				runner.Prepare = func(ctx context.Context, t *task) error {
					if _, err := t.Secret(ctx, "db"); err != nil || prepare == nil {
						return err
					}
					return prepare(ctx, t)
				}
				core, logged := observer.New(zap.DebugLevel)
				f.host("a", withRunner(runner), func(cfg *agent.Config) { cfg.Logger = zap.New(core) })
				f.submit("j", jobSpec{Needs: agent.Needs{Secrets: []string{"db"}}})
				pass(30 * time.Second)

				published := []any{f.job("j")}
				_ = f.edit(func(s *jobSpec) { s.Needs.Canceled = true }) // it may have ended
				events, err := client.For(f.cp.Client(), kind.Event).List(t.Context())
				require.NoError(t, err)
				text, err := json.Marshal(append(published, events.Items))
				require.NoError(t, err)
				require.Contains(t, string(text), "app:***")
				require.NotContains(t, string(text), password[:4])
				for _, entry := range logged.All() {
					require.NotContains(t, fmt.Sprint(entry.Message, entry.ContextMap()), password[:4])
				}
			})
		})
	}
}
