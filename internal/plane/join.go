package plane

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/internal/certs/clustersecret"
	"github.com/keelson-dev/keelson/internal/host/hostnet"
	"github.com/keelson-dev/keelson/internal/plane/backup"
	"github.com/keelson-dev/keelson/internal/plane/membership"
	"github.com/keelson-dev/keelson/internal/plane/systemobjects"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/store"
)

// JoinConfig has the fields of controlplane.JoinConfig.
type JoinConfig struct {
	Servers       []string
	Secret        string
	CAHash, Token string
	Name          string
	Address       string
	Dial          func(ctx context.Context, network, address string) (net.Conn, error)
}

func (j *JoinConfig) joins() bool { return len(j.Servers) > 0 || j.Secret+j.CAHash+j.Token != "" }

// canAsk reports whether the control plane can ask a cluster for a place.
func (j *JoinConfig) canAsk() bool { return len(j.Servers) > 0 && (j.Secret != "" || j.hasToken()) }

func (j *JoinConfig) hasToken() bool { return j.CAHash != "" && j.Token != "" }

// foundsAlone reports whether an empty DataDir becomes a cluster without asking another machine. See loadMembership.
func (j *JoinConfig) foundsAlone() bool {
	if j.Secret != "" {
		return len(j.Servers) == 1
	}
	return !j.joins() && j.Name == ""
}

func (j *JoinConfig) isSet() bool {
	return j.joins() || j.Name != "" || j.Address != "" || j.Dial != nil
}

// checkJoin reports the configuration errors that do not depend on the contents of DataDir.
func (c *Config) checkJoin() error {
	j := &c.Join
	switch {
	case !j.isSet():
		return nil
	case c.Member != nil:
		return errors.New("Member is also set: set only one of them")
	case c.DataDir == "" || !c.serves():
		return errors.New("a member needs DataDir, and Listen or Listener")
	case clustersecret.Appears(fmt.Sprint(j.Servers, j.CAHash, j.Token, j.Name, j.Address)): // the errors below quote them
		return errors.New("a secret or an agents' credential is in another field than Secret: a member needs only Servers and Secret")
	case j.CAHash != "" && !regexp.MustCompile(`^sha256:[0-9a-fA-F]{64}$`).MatchString(j.CAHash):
		return fmt.Errorf("CAHash: %q, want sha256:HEX as CAHash returns it", j.CAHash)
	}
	for i, server := range j.Servers {
		if u, err := url.Parse(server); err != nil || u.Scheme != "https" || u.Host == "" {
			return fmt.Errorf("Servers[%d]: %q, want a URL such as https://10.0.0.1:6443", i, server)
		}
	}
	if err := hostnet.CheckAddress(j.Address); err != nil {
		return fmt.Errorf("Address: %w", err)
	}
	if isWildcardAddress(j.Address) {
		return fmt.Errorf("Address: %q, want a host and a port that other machines can connect to", j.Address)
	}
	if err := membership.CheckName(j.Name); err != nil && j.Name != "" {
		return fmt.Errorf("Name: %w", err)
	}
	if j.Secret != "" {
		return j.checkSecret()
	}
	return nil
}

func isWildcardAddress(address string) bool {
	host, port, err := net.SplitHostPort(address)
	return err == nil && (host == "" || port == "0" || net.ParseIP(host).IsUnspecified())
}

// checkGrowth returns an error if this control plane cannot be a member of a cluster that is joined by token.
func (c *Core) checkGrowth() error {
	switch {
	case c.cfg.Member != nil:
		return errors.New("this cluster's members have certificates of their own (Config.Member): add others with Store.AddMember")
	case c.cfg.DataDir == "" || !c.cfg.serves():
		return errors.New("a member needs DataDir, and Listen or Listener")
	case c.cfg.Backups.RestoreIfEmpty:
		return errors.New("a control plane with Backups.RestoreIfEmpty cannot be a member, since a restore would start a second cluster: unset it")
	}
	return c.standalone
}

// loadMembership reads or begins this control plane's membership. It leaves c.member nil for a single control plane, and with Config.Member.
func (c *Core) loadMembership(ctx context.Context) error {
	j := &c.cfg.Join
	state, err := membership.Load(c.Dir)
	if err != nil {
		return err
	}
	if j.Secret != "" {
		if err := c.startReplica(ctx, state); err != nil {
			return fmt.Errorf("Join: %w", err)
		}
		return nil
	}
	if state == nil {
		if !j.joins() && j.Name == "" {
			return nil
		}
		if entries, _ := os.ReadDir(filepath.Join(c.Dir, backup.StoreDir)); len(entries) > 0 {
			return fmt.Errorf("Join: %s holds a cluster of its own, or has lost its member.json: "+
				"start it without Join, put that file back, or join with an empty DataDir", c.Dir)
		}
		state = &membership.State{Name: membership.NewName(), Joining: true}
	}
	if err := c.checkGrowth(); err != nil {
		return fmt.Errorf("%s is the DataDir of a member that joins by token, but %w", c.Dir, err)
	}
	switch {
	case state.CA == "" && !j.canAsk():
		return errors.New("Join: Secret is empty: set it, or join by token, for which Servers, CAHash and Token are all required until a " +
			"cluster has accepted this control plane; to give up an unfinished join, empty DataDir")
	case state.CA == "":
		state.Name = cmp.Or(j.Name, state.Name)
	case j.Name != "" && j.Name != state.Name:
		return fmt.Errorf("Join: Name is %q, but %s belongs to the member %q", j.Name, c.Dir, state.Name)
	}
	return c.resumeMembership(ctx, state)
}

// resumeMembership updates the member's address, and asks for a place unless the member has been a voter.
func (c *Core) resumeMembership(ctx context.Context, state *membership.State) error {
	j := &c.cfg.Join
	if err := c.openListener(ctx); err != nil {
		return err
	}
	before := *state
	c.locate(ctx, state, j.Servers)
	if state.Address != before.Address || state.Fixed != before.Fixed || state.CA == "" { // a full disk must not prevent a restart
		if err := state.Save(c.Dir); err != nil {
			return err
		}
	}
	c.member = state
	if state.Joining && j.canAsk() {
		return c.requestJoin(ctx)
	}
	return nil
}

// requestJoin retries until the cluster accepts or rejects the request. A control plane that was accepted earlier asks once, in case it has
// moved since.
func (c *Core) requestJoin(ctx context.Context) (err error) {
	state := c.member
	var resp membership.Response
	rungroup.Retry(ctx, func() bool {
		resp, err = c.joinAt(ctx, c.cfg.Join.addresses(), membership.Request{Name: state.Name, Address: state.Address})
		accepted := err == nil || state.CA != ""
		if accepted || ctx.Err() != nil || errors.As(err, new(membership.Refusal)) {
			return true
		}
		c.Failures.Report(joinComponent, err)
		return false
	})
	if err = cmp.Or(err, ctx.Err()); err != nil && state.CA == "" {
		return fmt.Errorf("Join: %w", err)
	}
	c.Failures.Report(joinComponent, nil)
	if err != nil || (state.CA != "" && state.CA != resp.CA) {
		c.log.Info("resuming an earlier join", zap.NamedError("newRequest", err))
		return nil
	}
	state.CA, state.Peers = resp.CA, resp.Peers
	return state.Save(c.Dir)
}

// joinAt asks for a place once. With a secret, it asks the members at some addresses, and needs a token only after a removal.
func (c *Core) joinAt(ctx context.Context, addresses []string, req membership.Request) (membership.Response, error) {
	j := &c.cfg.Join
	if j.Secret != "" {
		resp, err := membership.JoinBySecret(ctx, c.secrets, j.Dial, addresses, req)
		if !errors.Is(err, membership.ErrRemoved) || !j.hasToken() {
			return resp, err
		}
	}
	return membership.Client{Servers: j.Servers, CAHash: j.CAHash, Token: j.Token, Dial: j.Dial}.Join(ctx, req)
}

// joinComponent names a join in Health.
const joinComponent = "join"

// locate sets the address at which other members, such as those at some URLs, reach this one.
func (c *Core) locate(ctx context.Context, state *membership.State, others []string) {
	if c.cfg.Join.Address != "" {
		state.Address, state.Fixed = c.cfg.Join.Address, true
	}
	if state.Fixed {
		return
	}
	previous, _ := netip.ParseAddrPort(state.Address) // invalid if there is none
	state.Address = hostnet.Dialable(c.splitter.Addr())
	at, ok := c.splitter.Addr().(*net.TCPAddr)
	if !ok || !at.IP.IsUnspecified() {
		return
	}
	if previous.IsValid() { // without a route to the others, use the route to the previous address
		others = append(slices.Clone(others), "https://"+previous.String())
	}
	var source netip.Addr
	for _, other := range others {
		if !source.IsValid() && c.cfg.Join.Dial == nil {
			text, _ := hostnet.SourceIP(ctx, other)
			source, _ = netip.ParseAddr(text) // invalid if there is no route
		}
	}
	if ip := chooseAddress(previous.Addr(), source, hostnet.IP(), hostnet.IPs()); ip.IsValid() {
		state.Address = net.JoinHostPort(ip.String(), strconv.Itoa(at.Port))
	}
}

// chooseAddress picks a member's IP address from the previous one, the source of the route to the others, and the machine's main one.
// A member moves only if it has such a route: one that starts before its network must not move to loopback or to a local bridge.
func chooseAddress(previous, source, main netip.Addr, own []netip.Addr) netip.Addr {
	switch {
	case slices.Contains(own, previous):
		return previous
	case slices.Contains(own, source):
		return source
	case previous.IsValid() && !previous.IsLoopback():
		return previous
	}
	return main
}

// configureMember fills in the store's side of c.member.
func (c *Core) configureMember(cfg *store.Config) (err error) {
	state := c.member
	cfg.Name, cfg.Join, cfg.Promotable = state.Name, state.Joining, c.promotable.Load
	cfg.Peers = append([]store.Peer{{Name: state.Name, Addr: state.Address}}, state.Peers...)
	slices.SortFunc(cfg.Peers, func(a, b store.Peer) int { return cmp.Compare(a.Name, b.Name) }) // founders begin with the same log
	cfg.Hints = c.cfg.Join.addresses()
	cfg.Listener, cfg.Dial = c.splitter.Peers(), membership.DialFunc(c.cfg.Join.Dial).Peer
	cfg.TLS, err = state.TLS(c.cfg.CertificateLifetime)
	return err
}

// SetServiceCIDRs sets the CIDRs of a control plane that has Services, before Listen. A joining member must not change the cluster's.
func (c *Core) SetServiceCIDRs(ctx context.Context, own systemobjects.ServiceCIDRs) error {
	c.ServiceCIDRs = own
	if c.member == nil || (!c.member.Joining && !c.member.Founding) {
		return nil
	}
	if stored := systemobjects.StoredServiceCIDRs(ctx, c.Store); stored.Primary.IsValid() && own != stored {
		return fmt.Errorf("Join: ServiceRange is %s, but the cluster's is %s: leave it empty", own, stored)
	}
	return nil
}

// finishJoin allows promotion to a voter, now that the start can no longer fail, and waits for it.
func (c *Core) finishJoin(ctx context.Context) error {
	c.promotable.Store(true)
	if c.member == nil || (!c.member.Joining && !c.member.Founding) {
		return nil
	}
	if err := membership.AwaitVote(ctx, c.Store); err != nil {
		return err
	}
	c.log.Info("joined the cluster", zap.String("member", c.member.Name), zap.String("address", c.member.Address))
	c.member.Joining, c.member.Founding, c.member.Peers = false, false, nil
	err := membership.ReserveName(ctx, c.Store)
	if err == nil {
		err = c.member.Save(c.Dir)
	}
	if err != nil { // a voter must keep running
		c.log.Warn("cannot record the end of the join; the next start will", zap.Error(err))
	}
	return nil
}
