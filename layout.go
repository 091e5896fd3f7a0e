package keelson

import (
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

// chooseLayout sets the directories and the port of the kubelet whose node has the directory dir. A node keeps the layout that it
// was created with: its running containers refer to those paths, and its persistent volumes are there.
func chooseLayout(dir string, kcfg *kubelet.Config, log *zap.Logger) error {
	private := filepath.Join(dir, "kubelet")
	root, err := os.ReadFile(filepath.Join(dir, layoutFile))
	switch {
	case err == nil:
		if !kcfg.StandardLayout {
			log.Warn("the node keeps the standard layout, which it was created with")
		} else if kcfg.Root != "" && kcfg.Root != string(root) {
			return configError{fmt.Errorf("Kubelet.Root: %q, want %q, which the node was created with", kcfg.Root, root)}
		}
		kcfg.StandardLayout, kcfg.Root = true, string(root)
	case !errors.Is(err, fs.ErrNotExist):
		return err
	case kcfg.StandardLayout:
		if _, err := os.Lstat(private); err == nil {
			log.Warn("the node keeps the layout that it was created with; only a new node gets the standard layout", zap.String("root", private))
			kcfg.StandardLayout = false
		} else if !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	if !kcfg.StandardLayout {
		kcfg.Root = private
	} else if kcfg.Port == 0 {
		kcfg.Port = standardPort
	}
	return nil
}

// recordLayout makes the choice of chooseLayout permanent. Call it after kubelet.New has claimed the standard directories, so that
// a node that was denied them can still start with a layout of its own.
func recordLayout(dir string, kcfg *kubelet.Config) error {
	file := filepath.Join(dir, layoutFile)
	if _, err := os.Lstat(file); err == nil || !kcfg.StandardLayout {
		return nil
	}
	return files.ReplacePath(file, []byte(kcfg.Root), 0o600)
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
