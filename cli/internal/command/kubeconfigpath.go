package command

import (
	"cmp"
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/version"

	"github.com/keelson-dev/keelson/cli/internal/cmdline"
	"github.com/keelson-dev/keelson/internal/yamlfile"
)

func (p *Program) kubeconfigHelp() string {
	return strings.Join(append([]string{"$KUBECONFIG"}, p.ownKubeconfigs()...), ", ") + ", ~/.kube/config or the pod's ServiceAccount"
}

// ownKubeconfigs returns where a server on this machine writes its kubeconfig, as far as the program and the environment tell.
func (p *Program) ownKubeconfigs() []string {
	if path := cmdline.PathVariable(p.Variable("kubeconfig")); path != "" {
		return []string{path}
	}
	dir := cmp.Or(cmdline.PathVariable(p.Variable("data-dir")), p.Config.DataDir, p.defaultDataDir())
	if p.Kubeconfig == "" {
		return []string{kubeconfigIn(dir)}
	}
	return []string{p.Kubeconfig, kubeconfigIn(dir)}
}

func kubeconfigIn(dataDir string) string { return filepath.Join(dataDir, "kubeconfig") }

// findKubeconfig returns "" if there is none.
func (p *Program) findKubeconfig() (string, error) {
	listed := slices.DeleteFunc(filepath.SplitList(cmdline.PathVariable("KUBECONFIG")), func(path string) bool { return path == "" })
	if len(listed) > 0 {
		return chooseKubeconfig(listed)
	}
	candidates := p.ownKubeconfigs()
	if home, err := os.UserHomeDir(); err == nil {
		candidates = append(candidates, filepath.Join(home, ".kube", "config"))
	}
	for _, path := range candidates {
		if _, err := os.Stat(path); !errors.Is(err, os.ErrNotExist) { // an unreadable kubeconfig must not fall back to another cluster's
			return path, nil
		}
	}
	return "", nil
}

// chooseKubeconfig returns the file whose current context kubectl would use: it skips missing files, and takes current-context and each
// entry from the first file that has it. It fails if that would take entries from another file.
func chooseKubeconfig(listed []string) (string, error) {
	if len(listed) == 1 {
		return listed[0], nil
	}
	definedIn := map[string]string{} // by LIST/NAME
	var first string
	for _, path := range listed {
		file, err := readKubeconfig(path)
		if errors.Is(err, os.ErrNotExist) {
			continue
		} else if err != nil {
			return "", fmt.Errorf("KUBECONFIG: %s: %w", path, err)
		}
		first = cmp.Or(first, path)
		for _, list := range kubeconfigLists {
			for _, entry := range file.entries(list) {
				key := list + "/" + textOf(entry, "name")
				definedIn[key] = cmp.Or(definedIn[key], path)
			}
		}

		name, context := file.currentContext()
		if name == "" {
			continue
		}
		for _, key := range []string{"contexts/" + name, "clusters/" + textOf(context, "cluster"), "users/" + textOf(context, "user")} {
			if definedIn[key] != path {
				return "", fmt.Errorf("KUBECONFIG: the current context %q of %s needs entries that it lacks, and files are not merged: "+
					`choose a file with --kubeconfig, such as the output of "kubectl config view --minify --flatten"`, name, path)
			}
		}
		return path, nil
	}
	return cmp.Or(first, listed[0]), nil // loading it reports what is missing
}

var kubeconfigLists = []string{"clusters", "contexts", "users"}

// kubeconfigTree is a kubeconfig whose entries have not been checked, which https.LoadKubeconfig does for those in use.
type kubeconfigTree struct{ root yamlfile.Value }

func readKubeconfig(path string) (file kubeconfigTree, _ error) {
	data, err := os.ReadFile(path)
	if err == nil {
		err = yamlfile.UnmarshalWithLists(data, &file.root, kubeconfigLists...)
	}
	return file, err
}

func (f kubeconfigTree) entries(list string) (entries []yamlfile.Value) {
	_ = f.root.Field(list).Decode(&entries)
	return entries
}

func (f kubeconfigTree) currentContext() (name string, context yamlfile.Value) {
	name = textOf(f.root, "current-context")
	for _, entry := range f.entries("contexts") {
		if textOf(entry, "name") == name {
			return name, entry.Field("context")
		}
	}
	return name, yamlfile.Value{}
}

func textOf(object yamlfile.Value, field string) (text string) {
	_ = object.Field(field).Decode(&text)
	return text
}

// checkServer rejects a server that the caller has not named and that is not Keelson. The default kubeconfig may be that of any Kubernetes
// cluster, whose objects and tokens a command would change.
func (r *remote) checkServer(ctx context.Context) error {
	if r.namesCluster() || len(r.config.Servers) > 0 || hasKeelsonCA(r.config.CAData) { // no request, since a member may be down
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	var info version.Info
	if err := r.call(ctx, http.MethodGet, "/version", nil, &info); err != nil && !apierrors.IsNotFound(err) {
		return err
	}
	if _, build, _ := strings.Cut(info.GitVersion, "+"); !slices.Contains(strings.Split(build, "."), "keelson") {
		return fmt.Errorf("%s does not run Keelson, so it is another cluster; it is from the first of %s: pass --kubeconfig",
			r.config.Server, r.kubeconfigHelp())
	}
	return nil
}

func (r *remote) namesCluster() bool {
	return flagValue(r.cmd, "kubeconfig") != "" || flagValue(r.cmd, "server") != ""
}

// hasKeelsonCA reports whether a bundle begins with a CA that a control plane has generated.
func hasKeelsonCA(bundle []byte) bool {
	block, _ := pem.Decode(bundle)
	if block == nil {
		return false
	}
	ca, err := x509.ParseCertificate(block.Bytes)
	return err == nil && strings.HasPrefix(ca.Subject.CommonName, "keelson")
}
