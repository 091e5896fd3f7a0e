package dns

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/miekg/dns"
	"github.com/stretchr/testify/require"
)

func response(t *testing.T, req *dns.Msg, rcode int, records ...string) *dns.Msg {
	resp := refuse(req, rcode)
	for _, text := range records {
		rr, err := dns.NewRR(text)
		require.NoError(t, err)
		if _, soa := rr.(*dns.SOA); soa {
			resp.Ns = append(resp.Ns, rr)
		} else {
			resp.Answer = append(resp.Answer, rr)
		}
	}
	return resp
}

func TestCacheLifetime(t *testing.T) {
	const soa = "test. 60 SOA ns.test. admin.test. 1 1 1 1 7"
	req := new(dns.Msg).SetQuestion("a.test.", dns.TypeA)
	for name, c := range map[string]struct {
		resp *dns.Msg
		want uint32
	}{
		"long TTL":     {response(t, req, dns.RcodeSuccess, "a.test. 3600 A 192.0.2.1"), 30},
		"shortest TTL": {response(t, req, dns.RcodeSuccess, "a.test. 3 CNAME b.test.", "b.test. 20 A 192.0.2.1"), 3},
		"no TTL":       {response(t, req, dns.RcodeSuccess, "a.test. 0 A 192.0.2.1"), 0},
		"no such name": {response(t, req, dns.RcodeNameError, soa), 7},
		"no such type": {response(t, req, dns.RcodeSuccess, soa), 7},
		"no SOA":       {response(t, req, dns.RcodeNameError), 0},
		"refused":      {response(t, req, dns.RcodeRefused, soa), 0},
	} {
		require.Equal(t, c.want, lifetime(c.resp), name)
	}
}

func TestCacheExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c cache
		req := new(dns.Msg).SetQuestion("a.test.", dns.TypeA)
		c.put(req, response(t, req, dns.RcodeSuccess, "a.test. 10 A 192.0.2.1"))
		time.Sleep(4 * time.Second)
		other := new(dns.Msg).SetQuestion("A.Test.", dns.TypeA)
		resp := c.get(other)
		require.Equal(t, other.Id, resp.Id)
		require.Equal(t, other.Question, resp.Question)
		require.EqualValues(t, 6, resp.Answer[0].Header().Ttl)
		require.Nil(t, c.get(other.SetEdns0(maxUDP, true)), "the response has no signatures")
		require.Nil(t, c.get(new(dns.Msg).SetQuestion("a.test.", dns.TypeAAAA)))
		time.Sleep(6 * time.Second)
		require.Nil(t, c.get(req))

		for i := range maxCacheEntries + 10 {
			c.put(new(dns.Msg).SetQuestion(fmt.Sprint(i, ".test."), dns.TypeA), resp)
		}
		require.Len(t, c.entries, maxCacheEntries)
	})
}
