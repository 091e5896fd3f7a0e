package main

import (
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/keelson-dev/keelson/compat/oracle"
)

// isOutOfReach reports whether a step needs RBAC, or an admission policy in force.
func isOutOfReach(s oracle.Step) bool {
	return s.Header.Get("Impersonate-User") != "" || strings.HasSuffix(s.Path, "admissionpolicybindings")
}

func TestStrictFakeAgreesWithRecordedResponses(t *testing.T) {
	files, err := filepath.Glob("../oracle/testdata/cases/*.jsonl")
	require.NoError(t, err)
	require.NotEmpty(t, files)
	s, err := startFake(t.Context())
	require.NoError(t, err)
	defer s.Close()

	var id, limited atomic.Uint32
	check := func(c oracle.Case) (unlisted []oracle.Finding, err error) {
		found, _, err := c.Check(t.Context(), s.Server, id.Add(1))
		for _, f := range found {
			if fakeLimit(symptomOf(c.Steps[c.Step], f.Signature)) == "" {
				unlisted = append(unlisted, f)
			}
		}
		if len(found) > len(unlisted) {
			limited.Add(1)
		}
		return unlisted, err
	}

	var group errgroup.Group
	group.SetLimit(16) // a watch takes a second
	total := 0
	for _, file := range files {
		cases, err := oracle.ReadCases(file)
		require.NoError(t, err)
		for line, c := range cases {
			if c.Open || slices.ContainsFunc(c.Steps, isOutOfReach) {
				continue
			}
			total++
			group.Go(func() error {
				found, err := check(c)
				for replays := 1; replays < 10 && len(found) == 1 && found[0].Inconclusive; replays++ {
					found, err = check(c)
				}
				for _, f := range found {
					t.Errorf("%s:%d: %s: %s", file, line+1, symptomOf(c.Steps[c.Step], f.Signature), f.Detail)
				}
				return err
			})
		}
	}
	require.NoError(t, group.Wait())
	t.Logf("%d cases, of which %d meet a limit of the fake client", total, limited.Load())
}
