package membership

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/keelson-dev/keelson/internal/certs/clustersecret"
	"github.com/keelson-dev/keelson/store"
)

// report is what a replica tells the others about itself, both when it asks and when it responds.
type report struct {
	Instance string   `json:"instance"`          // differs for each run, so a replica recognizes its own response
	Servers  []string `json:"servers"`           // the listed addresses, sorted
	Address  string   `json:"address,omitempty"` // the one at which it has found itself
	Name     string   `json:"name,omitempty"`    // is on its disk before it is reported

	// HasData is set once it has a store, a charter or a place in a cluster. Only an empty directory clears it.
	HasData bool `json:"hasData,omitempty"`

	// Cluster is the ID of its cluster once it can admit members.
	Cluster uint64 `json:"cluster,omitempty"`

	// Charter is only in a response to one of its founders.
	Charter *charter `json:"charter,omitempty"`
}

// others returns the listed addresses apart from the replica's own.
func (r report) others() []string {
	return slices.DeleteFunc(slices.Clone(r.Servers), func(address string) bool { return address == r.Address })
}

// charter holds what the founders of a cluster must agree on before they open their stores.
type charter struct {
	CA       string       `json:"ca"`
	Founders []store.Peer `json:"founders"`
}

func (c *charter) names(member string) bool {
	return slices.ContainsFunc(c.Founders, func(p store.Peer) bool { return p.Name == member })
}

// answer is the result of asking one listed address.
type answer struct {
	report
	listed string
	err    error
}

// step is what a replica without a cluster does next. At most one field is set, and none if it may start with the store that it has.
type step struct {
	adopt   *charter     // found the cluster of another replica's charter
	propose []store.Peer // write a charter with these founders
	join    []string     // ask the members at these addresses for a place
	wait    error        // ask again, for this reason
}

// decide returns the next step of a replica that belongs to no cluster yet, given the answers of all other listed addresses.
//
// A replica with data is a single control plane or a restored backup. It becomes a cluster when the others join it, so it has to meet the
// same condition as a new one.
func decide(self report, others []answer) step {
	var serving []string
	clusters := map[uint64]bool{}
	for _, other := range others {
		if other.Charter != nil && !self.HasData {
			return step{adopt: other.Charter}
		}
		if other.Cluster != 0 {
			serving, clusters[other.Cluster] = append(serving, other.listed), true
		}
	}
	switch {
	case len(clusters) > 1:
		all := strings.Join(serving, " and ")
		return step{wait: fmt.Errorf("%s serve different clusters: keep one, and empty the DataDir of the other members", all)}
	case len(clusters) == 1 && !self.HasData:
		return step{join: serving}
	}

	var obstacles []error
	founders := []store.Peer{{Name: self.Name, Addr: self.Address}}
	for _, other := range others {
		obstacles = append(obstacles, obstacle(self, other))
		founders = append(founders, store.Peer{Name: other.Name, Addr: other.listed})
	}
	switch err := errors.Join(obstacles...); {
	case err != nil:
		return step{wait: err}
	case self.HasData:
		return step{}
	case self.Address != self.Servers[0]:
		return step{wait: fmt.Errorf("waiting for %s to found the cluster: its log says what it waits for", self.Servers[0])}
	}
	return step{propose: founders}
}

// obstacle returns why an answer does not allow a new cluster, or nil.
func obstacle(self report, other answer) error {
	switch {
	case errors.Is(other.err, clustersecret.ErrOtherSecret):
		return fmt.Errorf("waiting for %s, since %w: give all members the same Secret", other.listed, other.err)
	case other.err != nil:
		return fmt.Errorf("waiting for %s, since a new cluster needs all of Servers: %w", other.listed, other.err)
	case other.HasData && self.HasData:
		return fmt.Errorf("this control plane and %s hold different clusters: empty the DataDir of one of them", other.listed)
	case other.HasData:
		return fmt.Errorf("waiting to join the cluster of %s, which is starting or has no quorum", other.listed)
	case !slices.Equal(other.Servers, self.Servers):
		return fmt.Errorf("no cluster is founded while Servers differ: %s has %q, and this control plane %q",
			other.listed, other.Servers, self.Servers)
	case other.Name == "" || other.Address == "":
		return fmt.Errorf("waiting for %s to find itself in Servers", other.listed)
	case other.Address != other.listed: // also keeps two replicas from both being the first
		return fmt.Errorf("%s leads to the control plane that is listed as %s: Servers needs one address of each",
			other.listed, other.Address)
	}
	return nil
}
