package https

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"slices"

	"go.yaml.in/yaml/v3"

	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/internal/yamlfile"
)

// writtenExtension is the name of a cluster's extension that tells whether the user has changed its server. It has a digest of the URL,
// which a search and replace leaves alone.
const writtenExtension = "keelson.dev/written"

// Write creates a kubeconfig that only its owner can read, or updates one that it has written for the same user. It keeps what the user
// has changed: other entries and fields, comments, the server's URL, and the file's mode, owner and group. It follows links, and is atomic
// unless the file must be written in place, as when it is mounted into a container.
//
// It returns an error for any other file that is not empty. That includes one with another CA, unless its server is on this machine or
// has the host of Server, as after a start with new data.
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
	if len(bytes.TrimSpace(old)) > 0 {
		fresh = old
	}

	data, err := k.update(fresh)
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
func (k Kubeconfig) update(data []byte) ([]byte, error) {
	var document yaml.Node
	text, err := yamlfile.Text(data)
	if err == nil {
		_, err = yamlfile.Parse(text) // rejects a second document, which would be lost
	}
	if err != nil || yaml.Unmarshal(text, &document) != nil || len(document.Content) == 0 { // the parser's error may quote a secret
		return nil, errors.New("it is not a valid kubeconfig")
	}

	root := mapping{document.Content[0]}
	var own []entries
	for _, context := range root.list("contexts") {
		e := entries{name: context.text("name"), context: context.child("context")}
		e.cluster = root.entry("clusters", e.context.text("cluster")).child("cluster")
		e.user = root.entry("users", e.context.text("user")).child("user")
		if k.owns(e) {
			own = append(own, e)
		}
	}
	if len(own) == 0 {
		return nil, errors.New("it was not written for this cluster and user")
	}
	for _, e := range own {
		k.updateCluster(e)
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

// owns reports whether entries hold an earlier version of k. Certificates identify them even if the user has renamed them.
func (k Kubeconfig) owns(e entries) bool {
	if e.cluster.Node == nil || e.user.Node == nil {
		return false
	}
	user := commonName(k.CertData)
	if commonName(e.user.data("client-certificate-data")) != user || (user == "" && e.context.text("user") != k.Name) {
		return false
	}
	if shareCA(e.cluster.data("certificate-authority-data"), k.CAData) {
		return true
	}
	host := hostOf(e.cluster.text("server"))
	isLocal := host == "localhost" || net.ParseIP(host).IsLoopback()
	return e.context.text("cluster") == k.Name && (isLocal || host == hostOf(k.Server))
}

func (k Kubeconfig) updateCluster(e entries) {
	cluster := e.cluster
	written := cluster.entry("extensions", writtenExtension).child("extension").text("server")
	edited := written != digest(cluster.text("server"))
	if written == "" { // the entry is the user's copy, or from a release up to 896201d6
		edited = e.context.text("cluster") != k.Name
	}
	if !edited || !shareCA(cluster.data("certificate-authority-data"), k.CAData) {
		cluster.setText("server", k.Server)
		cluster.setExtension(writtenExtension, map[string]string{"server": digest(k.Server)})
		if k.ServerName != "" {
			cluster.setText("tls-server-name", k.ServerName)
		}
	}
	cluster.setData("certificate-authority-data", k.CAData)
	var servers any
	if len(k.Servers) > 0 {
		servers = serverList{Servers: append([]string{k.Server}, k.Servers...)}
	}
	cluster.setExtension(serversExtension, servers)
}

func digest(server string) string { return fmt.Sprintf("sha256:%.8x", sha256.Sum256([]byte(server))) }

func hostOf(server string) string {
	if u, err := url.Parse(server); err == nil {
		return u.Hostname()
	}
	return ""
}

// commonName returns the user of a certificate in PEM, or "" if there is none.
func commonName(certificate []byte) string {
	if block, _ := pem.Decode(certificate); block != nil {
		if parsed, err := x509.ParseCertificate(block.Bytes); err == nil {
			return parsed.Subject.CommonName
		}
	}
	return ""
}

// mapping is a YAML mapping. An absent one has no Node, and can only be read.
type mapping struct{ *yaml.Node }

// index returns the position of a key's value in Content, or -1.
func (m mapping) index(key string) int {
	for i := 0; m.Node != nil && m.Kind == yaml.MappingNode && i < len(m.Content); i += 2 {
		if m.Content[i].Value == key {
			return i + 1
		}
	}
	return -1
}

// value returns nil unless the key has a value of that kind.
func (m mapping) value(key string, kind yaml.Kind) *yaml.Node {
	if i := m.index(key); i >= 0 && m.Content[i].Kind == kind {
		return m.Content[i]
	}
	return nil
}

func (m mapping) child(key string) mapping { return mapping{m.value(key, yaml.MappingNode)} }

func (m mapping) text(key string) string {
	if value := m.value(key, yaml.ScalarNode); value != nil {
		return value.Value
	}
	return ""
}

func (m mapping) data(key string) []byte {
	data, _ := base64.StdEncoding.DecodeString(m.text(key)) // what is invalid matches nothing
	return data
}

func (m mapping) list(key string) (items []mapping) {
	if list := m.value(key, yaml.SequenceNode); list != nil {
		for _, item := range list.Content {
			items = append(items, mapping{item})
		}
	}
	return items
}

// entry returns the item of a list that has a name.
func (m mapping) entry(list, name string) mapping {
	for _, item := range m.list(list) {
		if item.text("name") == name {
			return item
		}
	}
	return mapping{}
}

// set removes the key if value is nil.
func (m mapping) set(key string, value *yaml.Node) {
	switch i := m.index(key); {
	case i >= 0 && value == nil:
		m.Content = slices.Delete(m.Content, i-1, i+1)
	case i >= 0:
		m.Content[i] = value
	case value != nil:
		m.Content = append(m.Content, &yaml.Node{Kind: yaml.ScalarNode, Value: key}, value)
	}
}

// setText removes the key if text is empty.
func (m mapping) setText(key, text string) {
	if text == "" {
		m.set(key, nil)
		return
	}
	value := cmp.Or(m.value(key, yaml.ScalarNode), new(yaml.Node)) // the old node has the comments
	value.SetString(text)
	m.set(key, value)
}

func (m mapping) setData(key string, data []byte) {
	m.setText(key, base64.StdEncoding.EncodeToString(data))
}

// setExtension removes the extension if value is nil.
func (m mapping) setExtension(name string, value any) {
	list := cmp.Or(m.value("extensions", yaml.SequenceNode), &yaml.Node{Kind: yaml.SequenceNode})
	list.Content = slices.DeleteFunc(list.Content, func(item *yaml.Node) bool { return mapping{item}.text("name") == name })
	if value != nil {
		item := new(yaml.Node)
		_ = item.Encode(map[string]any{"name": name, "extension": value}) // it has only strings
		list.Content = append(list.Content, item)
	}
	if len(list.Content) > 0 || m.index("extensions") >= 0 {
		m.set("extensions", list)
	}
}
