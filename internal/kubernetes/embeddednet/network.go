package embeddednet

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

const (
	// reservationPort is bound on the first address of the network for as long as a cluster holds it, so that two
	// clusters on one machine never share addresses, whichever user runs them.
	reservationPort = 40400

	// reservationWait is how long a cluster waits for its saved network: the process that held it may be about to exit.
	reservationWait = 5 * time.Second

	networkFile = "network"
	numberFile  = "number"
	maxNodes    = 224
)

// Network is a reserved 127.N.0.0/16.
type Network struct {
	prefix  netip.Prefix
	holder  net.Listener
	numbers sync.Mutex // serializes the allocation of node numbers
}

// Reopen reserves the network saved in dir. It returns nil if dir is empty or holds no usable record of one.
func Reopen(ctx context.Context, dir string) (*Network, error) {
	if dir == "" {
		return nil, nil
	}
	saved, err := readLine(filepath.Join(dir, networkFile))
	if err != nil {
		return nil, err
	}
	prefix, _ := netip.ParsePrefix(saved) // invalid if the file is corrupt
	if prefix.Bits() != 16 || !prefix.Addr().Is4() || !prefix.Addr().IsLoopback() {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, reservationWait)
	defer cancel()
	for {
		n, err := hold(ctx, prefix)
		if err == nil {
			return n, nil
		}
		if !rungroup.Sleep(ctx, 50*time.Millisecond) {
			return nil, fmt.Errorf("embedded network: %s belongs to this data directory but is in use; does another process run this cluster? %w", prefix, err)
		}
	}
}

// Reserve reserves a free network and saves it in dir, unless dir is empty. It prefers the network that contains
// services, the Service CIDR of an existing cluster, so that its cluster IPs stay valid.
func Reserve(ctx context.Context, dir string, services netip.Prefix) (*Network, error) {
	var candidates []netip.Prefix
	for _, n := range rand.Perm(192) {
		prefix := netip.PrefixFrom(netip.AddrFrom4([4]byte{127, byte(n + 32), 0, 0}), 16)
		if prefix.Overlaps(services) {
			candidates = slices.Insert(candidates, 0, prefix)
		} else {
			candidates = append(candidates, prefix)
		}
	}
	for _, prefix := range candidates {
		n, err := hold(ctx, prefix)
		if err != nil {
			continue
		}
		if dir != "" {
			if err := files.ReplacePath(filepath.Join(dir, networkFile), []byte(prefix.String()+"\n"), 0o600); err != nil {
				return nil, errors.Join(err, n.Close())
			}
		}
		return n, nil
	}
	return nil, errors.New("embedded network: none of 127.32.0.0/16 to 127.223.0.0/16 is free on this machine")
}

func hold(ctx context.Context, prefix netip.Prefix) (*Network, error) {
	a := prefix.Addr().As4()
	a[3] = 1
	holder, err := new(net.ListenConfig).Listen(ctx, "tcp4", netip.AddrPortFrom(netip.AddrFrom4(a), reservationPort).String())
	if err != nil {
		return nil, err
	}
	return &Network{prefix: prefix, holder: holder}, nil
}

// Prefix returns the whole network.
func (n *Network) Prefix() netip.Prefix { return n.prefix }

// Services returns the CIDR of cluster IPs.
func (n *Network) Services() netip.Prefix { return n.subnet(240, 20) }

// Pods returns the pod CIDR of the node whose directory is dir. The directories of a cluster's nodes must be siblings.
func (n *Network) Pods(dir string) (netip.Prefix, error) {
	n.numbers.Lock()
	defer n.numbers.Unlock()
	number, err := readNumber(dir)
	if err == nil && number < 0 {
		number, err = allocateNumber(dir)
	}
	if err != nil {
		return netip.Prefix{}, fmt.Errorf("embedded network: %w", err)
	}
	return n.subnet(byte(16+number), 24), nil
}

func (n *Network) subnet(third byte, bits int) netip.Prefix {
	a := n.prefix.Addr().As4()
	a[2] = third
	return netip.PrefixFrom(netip.AddrFrom4(a), bits)
}

// Close releases the network. It does nothing on a nil Network.
func (n *Network) Close() error {
	if n == nil {
		return nil
	}
	return n.holder.Close()
}

// allocateNumber saves in dir the lowest number that none of its siblings has.
func allocateNumber(dir string) (int, error) {
	siblings, err := os.ReadDir(filepath.Dir(dir))
	if err != nil {
		return 0, err
	}
	taken := map[int]bool{}
	for _, s := range siblings {
		if !s.IsDir() {
			continue
		}
		number, err := readNumber(filepath.Join(filepath.Dir(dir), s.Name()))
		if err != nil {
			return 0, err
		}
		taken[number] = true
	}
	for number := range maxNodes {
		if !taken[number] {
			return number, files.ReplacePath(filepath.Join(dir, numberFile), []byte(strconv.Itoa(number)+"\n"), 0o600)
		}
	}
	return 0, fmt.Errorf("%s already has the maximum of %d nodes", filepath.Dir(dir), maxNodes)
}

// readNumber returns the node number saved in dir, or -1 if it is missing or corrupt.
func readNumber(dir string) (int, error) {
	saved, err := readLine(filepath.Join(dir, numberFile))
	if number, bad := strconv.Atoi(saved); bad == nil && number >= 0 && number < maxNodes {
		return number, nil
	}
	return -1, err
}

// readLine returns a file's trimmed content, or "" if the file does not exist.
func readLine(path string) (string, error) {
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	return strings.TrimSpace(string(data)), err
}
