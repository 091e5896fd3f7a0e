package store

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/store/internal/transport"
)

func TestLineageFork(t *testing.T) {
	mine := lineage{{term: 2, first: 2, last: 10, sum: 7}, {term: 5, first: 20, last: 30}}
	for name, c := range map[string]struct {
		other lineage
		want  uint64
	}{
		"nothing known":               {nil, 0},
		"the same":                    {mine, 0},
		"behind":                      {lineage{{term: 2, first: 2, last: 4, sum: 7}}, 0},
		"ahead":                       {entryOf(6, 31), 0},
		"a term in the gap":           {lineage{{term: 3, first: 11, last: 19}}, 0},
		"an unknown checksum":         {lineage{{term: 2, first: 2, last: 2}}, 0},
		"the checksum of another one": {lineage{{term: 2, first: 5, last: 9, sum: 8}}, 0},
		"a later term too early":      {entryOf(6, 30), 30},
		"an earlier term too late":    {entryOf(4, 20), 20},
		"a repeated term":             {lineage{{term: 2, first: 2, last: 3, sum: 8}}, 3},
	} {
		require.Equal(t, c.want, mine.fork(c.other), name)
		require.Equal(t, c.want, c.other.fork(mine), name)
	}
}

func TestLineageIsBounded(t *testing.T) {
	var l lineage
	for term := uint64(1); term <= 2*maxSpans; term++ {
		l = l.with(span{term: term, first: 10 * term, last: 10 * term})
		before := l
		l = l.with(span{term: term, first: 10*term + 1, last: 10*term + 9})
		require.Equal(t, 10*term, before.end().last, "it may be shared")
	}
	require.Len(t, l, maxSpans)
	require.Equal(t, span{term: 2 * maxSpans, first: 20 * maxSpans, last: 20*maxSpans + 9}, l.end())
}

func TestMemberAbstainsAfterAStart(t *testing.T) {
	m := &member{durable: &durable{store: &Store{}}}
	m.store.current.Store(&view{})
	m.record.known.Store(&lineage{})
	require.ErrorIs(t, m.screenVote(ballot{candidate: "b"}), errUninformed)
	m.inform([]encounter{{introduction: &introduction{term: 7}}}, 5)
	require.NoError(t, m.screenVote(ballot{candidate: "b"}), "a pre-vote promises nothing")
	require.ErrorContains(t, m.screenVote(ballot{candidate: "b", term: 7}), "may have forgotten a vote")
	require.NoError(t, m.screenVote(ballot{candidate: "b", term: 8}))
}

func FuzzIntroductionAndMemo(f *testing.F) {
	peers := []transport.Peer{{Name: "b", Addr: "B"}}
	f.Add((&introduction{addr: "A", session: 1, committed: entryOf(2, 3), others: peers, leads: true, twin: "C"}).encode())
	f.Add((&memo{cluster: 1, committed: entryOf(2, 3), forkedAt: 3, found: peers}).encode())
	f.Add([]byte{1})
	f.Fuzz(func(t *testing.T, p []byte) {
		if i, err := decodeIntroduction(p); err == nil {
			again, err := decodeIntroduction(i.encode())
			require.NoError(t, err)
			require.Equal(t, i, again)
		}
		if r, err := decodeMemo(p); err == nil {
			again, err := decodeMemo(r.encode())
			require.NoError(t, err)
			require.Equal(t, r, again)
		}
	})
}

func TestVitalsAreBounded(t *testing.T) {
	_, err := decodeVitals((&vitals{reaches: make([]string, MaxMembers)}).encode())
	require.NoError(t, err)
	_, err = decodeVitals((&vitals{blocked: make([]string, MaxMembers+1)}).encode())
	require.ErrorContains(t, err, "too many members")
}
