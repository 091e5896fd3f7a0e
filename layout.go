package keelson

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strconv"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/kubelet"
)

const (
	// standardPort is the kubelet's port in the standard layout.
	standardPort = 10250

	// layoutFile exists in the directory of a node that has the standard layout. It holds Kubelet.Root, which may be empty.
	layoutFile = "standard-layout"
)

// openKubelet creates the kubelet of the node whose directory is dir, with the right layout. listen opens the kubelet's server.
func (n *Node) openKubelet(dir string, kcfg kubelet.Config, preferStandard bool, listen func(*kubelet.Config) error) error {
	given := n.listener
	open := func(kcfg kubelet.Config) (err error) {
		if !kcfg.StandardLayout {
			kcfg.Root = filepath.Join(dir, "kubelet")
		} else if kcfg.Port == 0 {
			kcfg.Port = standardPort
		}
		if err := listen(&kcfg); err != nil {
			return err
		}
		if n.kubelet, err = kubelet.New(n.client, n.runtime, kcfg); err != nil {
			return configError{err}
		}
		return nil
	}
	standard, root, err := storedLayout(dir)
	switch {
	case err == nil:
		if standard != kcfg.StandardLayout && !preferStandard {
			n.log.Warn("Kubelet.StandardLayout is ignored: a node keeps the layout that it was created with", zap.Bool("standard", standard))
		}
		if kcfg.Root != "" && kcfg.Root != root {
			n.log.Warn("Kubelet.Root is ignored: a node keeps the directory that it was created with", zap.String("root", cmp.Or(root, "/var/lib/kubelet")))
		}
		kcfg.StandardLayout, kcfg.Root = standard, root
		return open(kcfg)
	case !errors.Is(err, fs.ErrNotExist):
		return err
	case !kcfg.StandardLayout && !preferStandard:
		if kcfg.Root != "" {
			n.log.Warn("Kubelet.Root is ignored without Kubelet.StandardLayout")
		}
		return open(kcfg)
	}
	kcfg.StandardLayout = true
	denied := open(kcfg)
	if denied == nil { // only now, so that a node that was denied the standard layout can still start without it
		return files.ReplacePath(filepath.Join(dir, layoutFile), []byte(kcfg.Root), 0o600)
	} else if !preferStandard {
		return denied
	}
	if n.listener != given {
		_ = n.listener.Close() // nothing has connected
		n.listener = given
	}
	kcfg.StandardLayout = false
	if err := open(kcfg); err != nil {
		return err
	}
	n.log.Warn("the standard layout is not available, so this node gets its own directory and port", zap.Error(denied))
	return nil
}

// storedLayout returns the layout that a node was created with, and its Kubelet.Root, or fs.ErrNotExist for a new node. The layout
// never changes: running containers refer to its paths, and the node's persistent volumes are there.
func storedLayout(dir string) (standard bool, root string, err error) {
	text, err := os.ReadFile(filepath.Join(dir, layoutFile))
	if !errors.Is(err, fs.ErrNotExist) {
		return true, string(text), err
	}
	root = filepath.Join(dir, "kubelet")
	_, err = os.Lstat(root)
	return false, root, err
}

// listenStandard opens the kubelet's port on all addresses, because collectors with hostNetwork connect to localhost. A node whose
// own address is a loopback address stays there.
func listenStandard(kcfg *kubelet.Config) (net.Listener, error) {
	host := ""
	if net.ParseIP(kcfg.Address).IsLoopback() {
		host = kcfg.Address
	}
	l, err := net.Listen("tcp", net.JoinHostPort(host, strconv.Itoa(int(kcfg.Port))))
	if err != nil {
		return nil, fmt.Errorf("%w; only one kubelet on a machine can have the standard layout: turn it off for this node, or stop the other one", err)
	}
	return l, nil
}
