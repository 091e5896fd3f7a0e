package podnetwork

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"

	"github.com/coreos/go-iptables/iptables"
)

// forwardChain is the iptables chain that exempts pods from a FORWARD policy of DROP.
const forwardChain = "KEELSON-PODS"

func forwardRules() [][]string {
	return [][]string{
		{"-i", Bridge, "-j", "ACCEPT"},
		{"-o", Bridge, "-j", "ACCEPT"},
		{"-m", "conntrack", "--ctstate", "DNAT", "-j", "ACCEPT"}, // a NodePort whose endpoint is on another node
	}
}

// openIPTables returns nil on a machine without iptables for the family, where nothing can have set its policy.
func openIPTables(v6 bool) *iptables.IPTables {
	family := iptables.ProtocolIPv4
	if v6 {
		family = iptables.ProtocolIPv6
	}
	ipt, _ := iptables.New(iptables.IPFamily(family), iptables.Timeout(5))
	return ipt
}

// allowForwarding accepts the pods' traffic if iptables drops forwarded packets by default, as Docker and ufw make it do.
// The jump is appended, so the administrator's own rules still come first.
func allowForwarding(v6 bool) error {
	ipt := openIPTables(v6)
	if ipt == nil {
		return nil
	}
	rules, err := ipt.List("filter", "FORWARD")
	if err != nil || !slices.Contains(rules, "-P FORWARD DROP") {
		return nil // without a filter table there is no policy
	}
	exists, err := ipt.ChainExists("filter", forwardChain)
	if err == nil && !exists {
		err = ipt.NewChain("filter", forwardChain)
	}
	for _, rule := range forwardRules() {
		if err == nil {
			err = ipt.AppendUnique("filter", forwardChain, rule...)
		}
	}
	if err == nil {
		err = ipt.AppendUnique("filter", "FORWARD", "-j", forwardChain)
	}
	if err != nil {
		return fmt.Errorf("the iptables FORWARD policy is DROP: accept packets from and to the interface %s: %w", Bridge, err)
	}
	return nil
}

// removeForwarding undoes allowForwarding.
func removeForwarding(v6 bool) error {
	ipt := openIPTables(v6)
	if ipt == nil {
		return nil
	}
	if exists, _ := ipt.ChainExists("filter", forwardChain); !exists {
		return nil
	}
	return errors.Join(ipt.DeleteIfExists("filter", "FORWARD", "-j", forwardChain), ipt.ClearAndDeleteChain("filter", forwardChain))
}

// firewalls lists the nftables chains that may drop the pods' traffic, other than those of iptables. In nftables, no
// rule in one table can override a drop in another.
func (l *linux) firewalls(ctx context.Context) []string {
	out, _ := exec.CommandContext(ctx, "nft", "--json", "list", "chains").Output() // apply reports an nft that does not work
	var listed struct {
		Nftables []struct {
			Chain struct{ Family, Table, Name, Hook, Policy string }
		}
	}
	if json.Unmarshal(out, &listed) != nil {
		return nil
	}
	var names []string
	for _, object := range listed.Nftables {
		c := object.Chain
		mayDrop := (c.Policy == "drop" && c.Name != "FORWARD") || c.Table == "firewalld"
		if c.Hook == "forward" && mayDrop {
			names = append(names, strings.Join([]string{c.Family, c.Table, c.Name}, " "))
		}
	}
	return names
}
