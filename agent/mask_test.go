package agent_test

import (
	"context"
	"io"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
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
		expect("a password, seven77\n", 0, "a ***, seven77\n")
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
