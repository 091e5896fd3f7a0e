package oracle

import (
	"flag"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/keelson-dev/keelson/compat/member"
)

// falsePasses is the file of cases in which no difference counts as intended.
const falsePasses = "falsepasses.jsonl"

var recordCases = flag.String("record-cases", "", "replace the answers in this file of testdata/cases with those of -kube-apiserver")

// recordAnswers records kube-apiserver's responses to the cases of a file.
func recordAnswers(t *testing.T, file string) {
	require.NotEmpty(t, *peer, "-record-cases needs -kube-apiserver")
	cases, err := ReadCases(file)
	require.NoError(t, err)
	s, err := StartAPIServer(t.Context(), *peer, t.TempDir(), SequenceFlags(member.Start(t, member.Config{}).Endpoints[0])...)
	require.NoError(t, err)
	defer s.Close()
	for i, c := range cases {
		answers, err := c.Steps.Run(t.Context(), s.Server, uint32(i))
		require.NoError(t, err)
		cases[i].Want = answers[c.Step]
		require.NotZero(t, cases[i].Want.Status, "%s:%d: a required step failed", file, i+1)
	}
	require.NoError(t, WriteCases(file, cases))
}

// TestCases replays the sequences on which compat/differential found a difference, against the envtest binary.
func TestCases(t *testing.T) {
	if *recordCases != "" {
		recordAnswers(t, filepath.Join("testdata", "cases", *recordCases))
	}
	names, err := filepath.Glob("testdata/cases/*.jsonl")
	require.NoError(t, err)
	require.NotEmpty(t, names)
	dir := t.TempDir()
	program, err := BuildKeelson(t.Context(), "../..", dir)
	require.NoError(t, err)
	s, err := StartAPIServer(t.Context(), program, dir, SequenceFlags("http://127.0.0.1:0")...) // Keelson does not use etcd
	require.NoError(t, err)
	defer s.Close()
	var group errgroup.Group
	group.SetLimit(16) // a watch takes a second
	var id atomic.Uint32
	for _, name := range names {
		cases, err := ReadCases(name)
		require.NoError(t, err)
		for line, c := range cases {
			group.Go(func() error {
				check := func() ([]Finding, error) {
					found, intended, err := c.Check(t.Context(), s.Server, id.Add(1))
					if filepath.Base(name) == falsePasses {
						found = append(found, intended...)
					}
					return found, err
				}
				found, err := check()
				// A recording shows writes within one second. A replay that took longer proves nothing about unchanged objects.
				for replays := 1; replays < 10 && len(found) == 1 && found[0].Inconclusive; replays++ {
					found, err = check()
				}
				switch {
				case c.Open && len(found) == 0:
					t.Errorf("%s:%d: %s: the difference is gone: remove \"open\" from the case", name, line+1, c.Signature)
				case !c.Open && len(found) > 0:
					t.Errorf("%s:%d: %s: %s", name, line+1, found[0].Signature, found[0].Detail)
				}
				return err
			})
		}
	}
	require.NoError(t, group.Wait())
}
