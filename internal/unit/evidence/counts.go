package evidence

import (
	"fmt"
	"math/bits"
	"net/netip"
)

// clientGroups is how many groups the clients are hashed into, which bounds a report and keeps addresses out of it.
const clientGroups = 64

// Client is the group of a client. It is the same at every gateway.
type Client uint8

// ClientAt returns the group of an http.Request's RemoteAddr, which may lack the port. An IPv6 client can have a whole /64.
func ClientAt(remote string) Client {
	withPort, err := netip.ParseAddrPort(remote)
	address := withPort.Addr()
	if err != nil {
		address, _ = netip.ParseAddr(remote) // all requests without an address count as one client
	}
	bytes := address.As16()
	if !address.Unmap().Is4() {
		clear(bytes[8:])
	}
	var hash uint
	for _, b := range bytes {
		hash = hash*31 + uint(b)
	}
	return Client(hash % clientGroups)
}

// Result is the outcome of a request that a unit has received.
type Result int

// The results of a request.
const (
	Served Result = iota
	Failed        // with a status of 500 or above, or a broken connection
	Hung          // without a response for a long time, whether or not its client has given up
)

// Counts has the results of some requests. The zero value has none. A copy shares ByClient.
type Counts struct {
	Served int64 `json:"served,omitempty"`
	Failed int64 `json:"failed,omitempty"`
	Hung   int64 `json:"hung,omitempty"`

	// Clients has a bit for each Client that has sent one of the requests.
	Clients uint64 `json:"clients,omitempty"`

	// ByClient divides up the requests that have failed or hung.
	ByClient map[Client]int64 `json:"byClient,omitempty"`
}

// Count adds one request.
func (c *Counts) Count(result Result, client Client) {
	c.Clients |= 1 << client
	switch result {
	case Served:
		c.Served++
		return
	case Failed:
		c.Failed++
	case Hung:
		c.Hung++
	}
	c.blame(client, 1)
}

// Add adds the requests of other.
func (c *Counts) Add(other Counts) {
	c.Served += other.Served
	c.Failed += other.Failed
	c.Hung += other.Hung
	c.Clients |= other.Clients
	for client, n := range other.ByClient {
		c.blame(client, n)
	}
}

func (c *Counts) blame(client Client, n int64) {
	if c.ByClient == nil {
		c.ByClient = map[Client]int64{}
	}
	c.ByClient[client] += n
}

// Bad returns how many requests have failed or hung.
func (c Counts) Bad() int64 { return c.Failed + c.Hung }

// Total returns the number of requests.
func (c Counts) Total() int64 { return c.Served + c.Bad() }

// Lately describes recent counts.
func (c Counts) Lately() string {
	return fmt.Sprintf("%d of %d requests failed in the last minute%s", c.Bad(), c.Total(), c.hungSuffix())
}

func (c Counts) hungSuffix() string {
	if c.Hung == 0 {
		return ""
	}
	return fmt.Sprintf(" (%d got no response in time)", c.Hung)
}

// worstClient returns the client with the most bad requests.
func (c Counts) worstClient() (worst Client) {
	for client := range Client(clientGroups) {
		if c.ByClient[client] > c.ByClient[worst] {
			worst = client
		}
	}
	return worst
}

// several reports whether there are so many clients that no single one must decide. Behind a proxy, all have one address.
func several(clients uint64) bool { return bits.OnesCount64(clients) >= 3 }
