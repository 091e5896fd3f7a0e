package nodebootstrap

import (
	"crypto/tls"
	"os"
	"path/filepath"
	"strings"

	"github.com/keelson-dev/keelson/apiserver/authn/pki"
	"github.com/keelson-dev/keelson/internal/files"
)

// configuredFile has Config.Servers, one per line. Unlike serversFile, it may have host names and loopback addresses.
const configuredFile = "configured-servers"

// SaveServers records the Config.Servers with which a directory has joined, for Saved.
func SaveServers(dir string, servers []string) error {
	text := strings.Join(servers, "\n") + "\n"
	if old, _ := os.ReadFile(filepath.Join(dir, configuredFile)); string(old) == text {
		return nil
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	return files.Replace(root, configuredFile, []byte(text), 0o600)
}

// Saved returns the Config.Servers and Config.CAHash with which a directory can restart. A value that cannot be read is empty.
func Saved(dir string) (servers []string, caHash string) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, ""
	}
	defer root.Close()
	id := &Identity{dir: root}
	if anchors := id.savedTrust().anchors; len(anchors) > 0 {
		caHash = pki.KeyHash(anchors[0])
	}
	configured, _ := root.ReadFile(configuredFile)
	if servers = strings.Fields(string(configured)); len(servers) == 0 {
		servers = id.savedServers()
	}
	return servers, caHash
}

// SavedName returns the name in a directory's client certificate, or "" if it has none that can be read.
func SavedName(dir string) string {
	file := filepath.Join(dir, "client.pem") // package certrotation writes it
	cert, err := tls.LoadX509KeyPair(file, file)
	if err != nil || cert.Leaf == nil {
		return ""
	}
	user := cert.Leaf.Subject.CommonName
	return user[strings.LastIndex(user, ":")+1:]
}
