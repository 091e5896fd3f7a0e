package https

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/internal/yamlfile"
)

// writtenExtension is the name of a cluster's extension that tells whether the user has changed its server, or copied it from another
// file. It has digests of the URL and the path, which a search and replace leaves alone.
const writtenExtension = "keelson.dev/written"

// Write creates a kubeconfig that only its owner can read, or updates one that it has written for the same user. It keeps what the user
// has changed: other entries and fields, comments, the server's URL, and the file's mode, owner and group. It follows links, and is atomic
// unless the file must be written in place, as when it is mounted into a container.
//
// If it has written this file for another CA at the same URL, as before a start with new data, it replaces that. The entries of any other
// cluster of Keelson on this machine, or on the host of Server, stay under a new name. Any other file that is not empty is an error.
func (k Kubeconfig) Write(path string) error {
	k.Name = cmp.Or(k.Name, defaultName)
	fresh, err := k.Encode()
	if err != nil {
		return err
	}
	var old []byte
	info, err := files.StatOutput(path)
	if info != nil {
		old, err = os.ReadFile(path)
	}
	if err != nil {
		return fmt.Errorf("kubeconfig: %w", err)
	}
	absolute, err := filepath.Abs(path)
	if err != nil {
		return fmt.Errorf("kubeconfig: %w", err)
	}
	content := fresh
	if len(bytes.TrimSpace(old)) > 0 {
		content = old
	}

	data, err := k.update(content, fresh, absolute)
	if err != nil {
		return fmt.Errorf("the file %s is left unchanged, because %w: name another file, or remove this one", path, err)
	}
	if bytes.Equal(data, old) {
		return nil
	}
	if err := files.UpdatePath(path, data); err != nil {
		return fmt.Errorf("kubeconfig: %w", err)
	}
	return nil
}

// update returns a file's content with k in the entries that are its own. It edits the syntax tree, which keeps everything else.
// fresh is the result of Encode, and path the file's absolute path.
func (k Kubeconfig) update(data, fresh []byte, path string) ([]byte, error) {
	var document yaml.Node
	text, err := yamlfile.Text(data)
	if err == nil {
		_, err = yamlfile.Parse(text) // rejects a second document, which would be lost
	}
	if err != nil || yaml.Unmarshal(text, &document) != nil || len(document.Content) == 0 { // the parser's error may quote a secret
		return nil, errors.New("it is not a valid kubeconfig")
	}

	root := mapping{document.Content[0]}
	own, err := k.claim(root, fresh, path)
	if err != nil {
		return nil, err
	}
	for _, e := range own {
		k.updateCluster(e, path)
		e.user.setData("client-certificate-data", k.CertData)
		e.user.setData("client-key-data", k.KeyData)
		e.user.setText("token", k.Token)
	}
	if k.Namespace != "" {
		named := slices.IndexFunc(own, func(e entries) bool { return e.name == k.Name })
		own[max(named, 0)].context.setText("namespace", k.Namespace)
	}

	var out bytes.Buffer
	encoder := yaml.NewEncoder(&out)
	encoder.SetIndent(2)
	encoder.CompactSeqIndent()
	err = errors.Join(encoder.Encode(&document), encoder.Close())
	return out.Bytes(), err
}

// entries are a context, and the cluster and the user that it names.
type entries struct {
	name                   string
	context, cluster, user mapping
}

func entriesOf(root mapping) (all []entries) {
	for _, context := range root.list("contexts") {
		e := entries{name: context.text("name"), context: context.child("context")}
		e.cluster = root.entry("clusters", e.context.text("cluster")).child("cluster")
		e.user = root.entry("users", e.context.text("user")).child("user")
		if e.cluster.Node != nil && e.user.Node != nil {
			all = append(all, e)
		}
	}
	return all
}

func (e entries) ca() []byte { return e.cluster.data("certificate-authority-data") }

// isClusterOf reports whether entries trust a CA of k or, if the user has replaced that setting, have a certificate from one.
func (k Kubeconfig) isClusterOf(e entries) bool {
	if len(e.ca()) > 0 {
		return shareCA(e.ca(), k.CAData)
	}
	leaf := parseCertificate(e.user.data("client-certificate-data"))
	for block, rest := pem.Decode(k.CAData); block != nil && leaf != nil; block, rest = pem.Decode(rest) {
		if ca, err := x509.ParseCertificate(block.Bytes); err == nil && leaf.CheckSignatureFrom(ca) == nil {
			return true
		}
	}
	return false
}

// written returns a digest of writtenExtension, or "".
func (e entries) written(field string) string {
	return e.cluster.entry("extensions", writtenExtension).child("extension").text(field)
}

// claim returns the entries that are to hold k. Certificates identify its earlier versions even if the user has renamed them.
func (k Kubeconfig) claim(root mapping, fresh []byte, path string) (own []entries, _ error) {
	var predecessor *entries
	switches := false // the current context is that of another cluster's server
	for _, e := range entriesOf(root) {
		user := commonName(k.CertData)
		sameUser := commonName(e.user.data("client-certificate-data")) == user && (user != "" || e.context.text("user") == k.Name)
		host := hostOf(e.cluster.text("server"))
		isNear := host == "localhost" || net.ParseIP(host).IsLoopback() || host == hostOf(k.Server)
		switch {
		case !sameUser:
		case k.isClusterOf(e):
			own = append(own, e)
		case isNear:
			switches = switches || (e.name == root.text("current-context") && e.written("file") == digest(path))
			if e.context.text("cluster") == k.Name {
				predecessor = &e
			}
		}
	}

	switch {
	case len(own) > 0:
		if switches {
			root.setText("current-context", own[0].name)
		}
		return own, nil
	case predecessor == nil:
		return nil, errors.New("it was not written for this cluster and user")
	}
	// That cluster has lost its address to this one, and its server would write the file again. A copy or a tunnel shows neither.
	server := predecessor.cluster.text("server")
	isGone := server == k.Server && predecessor.written("server") == digest(server) && predecessor.written("file") == digest(path)
	hasNoCA := len(predecessor.ca()) == 0 && len(k.CAData) == 0 // so nothing tells them apart
	if isGone || hasNoCA {
		return []entries{*predecessor}, nil
	}
	return k.addBeside(root, fresh, k.Name+"-"+strings.TrimPrefix(digest(string(predecessor.ca())), "sha256:"))
}

// addBeside adds the entries of fresh, and makes them current. Those that have had their name get another.
func (k Kubeconfig) addBeside(root mapping, fresh []byte, other string) ([]entries, error) {
	var document yaml.Node
	if err := yaml.Unmarshal(fresh, &document); err != nil {
		return nil, err
	}
	added := mapping{document.Content[0]}

	rename := func(m mapping, key string) {
		if m.text(key) == k.Name {
			m.setText(key, other)
		}
	}
	for _, context := range root.list("contexts") {
		rename(context.child("context"), "cluster")
		rename(context.child("context"), "user")
	}
	for _, list := range []string{"clusters", "contexts", "users"} {
		for _, item := range root.list(list) {
			rename(item, "name")
		}
		items := root.value(list, yaml.SequenceNode) // the predecessor has an entry in each
		items.Content = append(items.Content, added.entry(list, k.Name).Node)
	}
	root.setText("current-context", k.Name)
	return entriesOf(added), nil
}

func (k Kubeconfig) updateCluster(e entries, path string) {
	cluster := e.cluster
	written := e.written("server")
	edited := written != digest(cluster.text("server"))
	if written == "" { // the entry is the user's copy, or from a release up to 896201d6
		edited = e.context.text("cluster") != k.Name
	}
	if !edited || !k.isClusterOf(e) {
		cluster.setText("server", k.Server)
		cluster.setExtension(writtenExtension, map[string]string{"server": digest(k.Server), "file": digest(path)})
		if k.ServerName != "" {
			cluster.setText("tls-server-name", k.ServerName)
		}
	}
	trustsOtherwise := cluster.text("certificate-authority") != "" || cluster.text("insecure-skip-tls-verify") == "true"
	if !trustsOtherwise { // kubectl rejects a cluster that has both
		cluster.setData("certificate-authority-data", k.CAData)
	}
	var servers any
	if len(k.Servers) > 0 {
		servers = serverList{Servers: append([]string{k.Server}, k.Servers...)}
	}
	cluster.setExtension(serversExtension, servers)
}

func digest(text string) string { return fmt.Sprintf("sha256:%.8x", sha256.Sum256([]byte(text))) }

func hostOf(server string) string {
	if u, err := url.Parse(server); err == nil {
		return u.Hostname()
	}
	return ""
}

// commonName returns the user of a certificate in PEM, or "" if there is none.
func commonName(certificate []byte) string {
	if parsed := parseCertificate(certificate); parsed != nil {
		return parsed.Subject.CommonName
	}
	return ""
}

// parseCertificate returns the first certificate in PEM, or nil.
func parseCertificate(certificate []byte) *x509.Certificate {
	block, _ := pem.Decode(certificate)
	if block == nil {
		return nil
	}
	parsed, _ := x509.ParseCertificate(block.Bytes) // nil if it is invalid
	return parsed
}
