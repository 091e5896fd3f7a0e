package container

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/internal/files"
)

const hostsPath = "/etc/hosts"

// addHosts mounts a hosts file, unless the machine's is sufficient or the Spec has its own. hostname is empty in the machine's network.
func (r *run) addHosts(config *runtimeapi.ContainerConfig, hostname string) error {
	entries := map[string]string{}
	if hostname != "" && hostname != "localhost" && r.state.Address != "" {
		entries[hostname] = r.state.Address
	}
	maps.Copy(entries, r.Hosts)
	if len(entries) == 0 || r.mountsOver(hostsPath) {
		return nil
	}
	var machine []byte
	if r.Network != IsolatedNetwork {
		var err error
		if machine, err = os.ReadFile(hostsPath); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	file := filepath.Join(r.dir, "hosts")
	if err := files.ReplacePath(file, hostsFile(entries, string(machine)), 0o644); err != nil {
		return err
	}
	config.Mounts = append(config.Mounts, &runtimeapi.Mount{HostPath: file, ContainerPath: hostsPath})
	return os.Chmod(file, 0o644) // regardless of the umask
}

// mountsOver reports whether a mount or Secret is at a path, or at its parent.
func (s *Spec) mountsOver(name string) bool {
	covers := func(at string) bool { return path.Clean(at) == name || path.Clean(at) == path.Dir(name) }
	return slices.ContainsFunc(s.Mounts, func(m Mount) bool { return covers(m.Path) }) ||
		slices.ContainsFunc(s.Secrets, func(secret Secret) bool { return covers(secret.Path) })
}

// hostsFile adds entries to the machine's file, which may be empty. They replace those of the same name, since a resolver returns all.
func hostsFile(entries map[string]string, machine string) []byte {
	if machine == "" {
		machine = "127.0.0.1 localhost\n::1 localhost ip6-localhost ip6-loopback\n"
	}
	var file []byte
	for line := range strings.Lines(machine) {
		line, _, _ = strings.Cut(line, "#")
		words := slices.DeleteFunc(strings.Fields(line), func(word string) bool { return entries[strings.ToLower(word)] != "" })
		if len(words) > 1 {
			file = fmt.Appendln(file, strings.Join(words, " "))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(entries)) {
		file = fmt.Appendln(file, entries[name], name)
	}
	return file
}
