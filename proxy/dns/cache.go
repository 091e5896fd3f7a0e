package dns

import (
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/miekg/dns"
)

const (
	maxCacheTTL     = 30 // seconds, as in the CoreDNS configuration that kubeadm installs
	maxCacheEntries = 10000
)

// cache holds the responses of upstreams. The zero value is empty and ready to use.
type cache struct {
	mu      sync.RWMutex
	entries map[cacheKey]cacheEntry
}

// cacheKey is everything in a forwarded query that its response depends on.
type cacheKey struct {
	name           string
	qtype          uint16
	rd, cd, ad, do bool
}

type cacheEntry struct {
	resp    *dns.Msg // read-only
	expires time.Time
}

func keyOf(req *dns.Msg) cacheKey {
	q, opt := req.Question[0], req.IsEdns0()
	return cacheKey{strings.ToLower(q.Name), q.Qtype, req.RecursionDesired, req.CheckingDisabled, req.AuthenticatedData, opt != nil && opt.Do()}
}

// get returns a response that belongs to the caller, with the TTL that is left, or nil if there is none.
func (c *cache) get(req *dns.Msg) *dns.Msg {
	c.mu.RLock()
	e := c.entries[keyOf(req)]
	c.mu.RUnlock()
	left := time.Until(e.expires)
	if left <= 0 {
		return nil
	}
	aged := func(rrs []dns.RR) []dns.RR {
		out := make([]dns.RR, len(rrs))
		for i, rr := range rrs {
			out[i] = dns.Copy(rr)
			out[i].Header().Ttl = uint32(left / time.Second)
		}
		return out
	}
	resp := &dns.Msg{MsgHdr: e.resp.MsgHdr, Question: req.Question, Answer: aged(e.resp.Answer), Ns: aged(e.resp.Ns), Extra: aged(e.resp.Extra)}
	resp.Id, resp.Authoritative = req.Id, false
	return resp
}

// put stores a response without an OPT record, unless it must not be cached. The caller must not modify its records afterwards.
func (c *cache) put(req, resp *dns.Msg) {
	ttl := lifetime(resp)
	if ttl == 0 {
		return
	}
	e := cacheEntry{
		&dns.Msg{MsgHdr: resp.MsgHdr, Answer: slices.Clone(resp.Answer), Ns: slices.Clone(resp.Ns), Extra: slices.Clone(resp.Extra)},
		time.Now().Add(time.Duration(ttl) * time.Second),
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.entries == nil {
		c.entries = map[cacheKey]cacheEntry{}
	}
	if len(c.entries) >= maxCacheEntries {
		for key := range c.entries { // a random one
			delete(c.entries, key)
			break
		}
	}
	c.entries[keyOf(req)] = e
}

func (c *cache) clear() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.entries = nil
}

// lifetime returns for how many seconds a response may be cached. A negative response needs a SOA record (RFC 2308, section 5).
func lifetime(resp *dns.Msg) uint32 {
	if resp.Truncated || (resp.Rcode != dns.RcodeSuccess && resp.Rcode != dns.RcodeNameError) {
		return 0
	}
	ttl, bounded := uint32(maxCacheTTL), resp.Rcode == dns.RcodeSuccess && len(resp.Answer) > 0
	for _, section := range [][]dns.RR{resp.Answer, resp.Ns, resp.Extra} {
		for _, rr := range section {
			ttl = min(ttl, rr.Header().Ttl)
			if soa, ok := rr.(*dns.SOA); ok {
				ttl, bounded = min(ttl, soa.Minttl), true
			}
		}
	}
	if !bounded {
		return 0
	}
	return ttl
}
