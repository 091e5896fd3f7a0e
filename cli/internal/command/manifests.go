package command

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/pflag"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	kjson "sigs.k8s.io/json"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/cli/internal/cmdline"
	"github.com/keelson-dev/keelson/internal/yamlfile"
)

var (
	errNoKind        = errors.New("want an object with apiVersion and kind")
	errKustomization = errors.New(`this is a file for kustomize, not an object: pipe the output of "kubectl kustomize DIRECTORY" into -f -`)
)

// kustomizationFiles are the names under which kustomize needs no apiVersion and kind.
var kustomizationFiles = []string{"kustomization.yaml", "kustomization.yml", "Kustomization"}

// fileFlags name manifests.
type fileFlags struct {
	paths     []string
	recursive bool
}

func (fs *fileFlags) define(f *pflag.FlagSet) {
	f.StringArrayVarP(&fs.paths, "filename", "f", nil, "`file` or directory of YAML or JSON manifests, or - for standard input; repeatable")
	f.BoolVarP(&fs.recursive, "recursive", "R", false, "also read the subdirectories of --filename")
	cmdline.Needs(f, "recursive", "filename")
}

// manifest is an object in a file.
type manifest struct {
	*object
	file     string
	document *yamlfile.Document
}

// locate adds the object's location to an error, which may be nil.
func (m manifest) locate(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: document %d (line %d): %w", m.file, m.document.Number, m.document.Line, err)
}

// query returns the query for the object.
func (m manifest) query(r *remote, served resources) (query, error) {
	res, err := served.withKind(m.GroupVersionKind())
	isOwn := func(k *kind.Kind) bool { return k != nil && k.GroupVersionKind() == m.GroupVersionKind() }
	if err != nil && slices.ContainsFunc(r.ownKinds(), isOwn) {
		return query{}, fmt.Errorf("the server doesn't have a kind %q, but this binary does: restart the server with it", m.GetKind())
	}
	if err != nil {
		return query{}, err
	}
	q := query{resource: res, name: m.GetName()}
	if res.Namespaced {
		q.namespace = cmp.Or(m.GetNamespace(), r.namespace)
		if flag := flagValue(r.cmd, "namespace"); flag != "" && flag != q.namespace {
			return query{}, fmt.Errorf("%s is in the namespace %q, but --namespace is %q", q, q.namespace, flag)
		}
	}
	return q, nil
}

// queries returns a query for each valid object, and an error about the others.
func (fs *fileFlags) queries(ctx context.Context, r *remote) (queries []query, _ error) {
	manifests, failed := fs.read(ctx, r.cmd.InOrStdin())
	if len(manifests) == 0 {
		return nil, failed
	}
	served, err := r.discover(ctx)
	if err != nil {
		return nil, errors.Join(failed, err)
	}
	for _, m := range manifests {
		q, err := m.query(r, served)
		if err == nil {
			queries = append(queries, q)
		}
		failed = errors.Join(failed, m.locate(err))
	}
	return queries, failed
}

// read returns the valid objects, and an error about the others. A path without any object is an error.
func (fs *fileFlags) read(ctx context.Context, stdin io.Reader) (all []manifest, failed error) {
	for _, path := range fs.paths {
		var manifests []manifest
		var err error
		switch {
		case path == "-":
			path = "standard input"
			manifests, err = readStream(ctx, path, stdin)
		case strings.Contains(path, "://"):
			err = fmt.Errorf("%s: URLs are not supported: download the file first", path)
		default:
			manifests, err = fs.readPath(ctx, path)
		}
		if err == nil && len(manifests) == 0 {
			err = fmt.Errorf("%s has no objects", path)
		}
		all, failed = append(all, manifests...), errors.Join(failed, err)
	}
	return all, failed
}

func (fs *fileFlags) readPath(ctx context.Context, path string) (all []manifest, failed error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	if info, err := file.Stat(); err != nil || !info.IsDir() {
		return readStream(ctx, path, file)
	}
	entries, failed := os.ReadDir(path)
	for _, entry := range entries {
		if strings.HasPrefix(entry.Name(), ".") { // such as macOS's ._a.yaml, an editor's .#a.yaml, or .github
			continue
		}
		included := (entry.IsDir() && fs.recursive) || (!entry.IsDir() && isManifestName(entry.Name()))
		if included {
			manifests, err := fs.readPath(ctx, filepath.Join(path, entry.Name()))
			all, failed = append(all, manifests...), errors.Join(failed, err)
		}
	}
	return all, failed
}

func isManifestName(name string) bool {
	return slices.Contains([]string{".yaml", ".yml", ".json"}, strings.ToLower(filepath.Ext(name)))
}

func readStream(ctx context.Context, file string, in io.Reader) (all []manifest, failed error) {
	var data bytes.Buffer
	read := make(chan error, 1)
	go func() { // a read from a terminal cannot be canceled
		_, err := data.ReadFrom(in)
		read <- err
	}()
	select {
	case <-ctx.Done():
		return nil, fmt.Errorf("%s: %w", file, ctx.Err())
	case err := <-read:
		if err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
	}
	documents, err := yamlfile.Documents(data.Bytes())
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	for _, document := range documents {
		m := manifest{file: file, document: &document}
		objects, err := decodeDocument(&document)
		if errors.Is(err, errNoKind) && slices.Contains(kustomizationFiles, filepath.Base(file)) {
			err = errKustomization
		}
		for _, m.object = range objects {
			all = append(all, m)
		}
		failed = errors.Join(failed, m.locate(err))
	}
	return all, failed
}

// decodeDocument returns no object, one, or the valid items of a list.
func decodeDocument(document *yamlfile.Document) (objects []*object, failed error) {
	data, err := document.JSON()
	if err != nil {
		return nil, err
	}
	var value any
	duplicates, err := kjson.UnmarshalStrict(data, &value)
	if err := errors.Join(append(duplicates, err)...); err != nil || value == nil {
		return nil, err
	}
	if _, isArray := value.([]any); isArray {
		return nil, errors.New("want an object, not an array: separate objects with ---, or make them the items of a List")
	}
	top := &object{}
	top.Object, _ = value.(map[string]any)
	itemKind, isList := strings.CutSuffix(top.GetKind(), "List")
	if !isList || !top.IsList() {
		if err := prepareObject(top); err != nil {
			return nil, err
		}
		return []*object{top}, nil
	}
	for i, value := range top.Object["items"].([]any) {
		item := &object{}
		item.Object, _ = value.(map[string]any)
		if item.GetKind() == "" && itemKind != "" { // as in the server's own lists
			item.SetGroupVersionKind(top.GroupVersionKind().GroupVersion().WithKind(itemKind))
		}
		if err := prepareObject(item); err != nil {
			failed = errors.Join(failed, fmt.Errorf("items[%d]: %w", i, err))
			continue
		}
		objects = append(objects, item)
	}
	return objects, failed
}

// prepareObject removes the fields that the server sets, and checks those that the commands read: an object's accessors treat a field of
// the wrong type as absent.
func prepareObject(obj *object) error {
	if obj.GetAPIVersion() == "" || obj.GetKind() == "" {
		return errNoKind
	}
	if obj.GroupVersionKind().Group == "kustomize.config.k8s.io" {
		return errKustomization
	}
	if obj.GroupVersionKind().Empty() {
		return fmt.Errorf("apiVersion %q: want GROUP/VERSION, or v1", obj.GetAPIVersion())
	}
	var typed struct {
		Metadata metav1.ObjectMeta `json:"metadata"`
	}
	removeServerFields(obj)
	data, err := json.Marshal(map[string]any{"metadata": obj.Object["metadata"]})
	if err != nil {
		return err
	}
	unknown, err := kjson.UnmarshalStrict(data, &typed)
	if err != nil {
		return fmt.Errorf("%w; put quotes around text that looks like a number or a boolean", err)
	}
	if len(unknown) > 0 { // a misspelled namespace would select the object in the default one
		return errors.Join(unknown...)
	}
	if obj.GetName() == "" && obj.GetGenerateName() != "" {
		return errors.New("metadata.name is required to find the object again: set it instead of generateName, or use kubectl create")
	}
	if err := checkName(obj.GetName()); err != nil {
		return fmt.Errorf("metadata.name: %w", err)
	}
	return nil
}

// removeServerFields lets a manifest that was saved from get be applied after the object has changed, and to another cluster.
func removeServerFields(obj *object) {
	for _, field := range []string{
		"uid", "resourceVersion", "generation", "creationTimestamp", "deletionTimestamp", "deletionGracePeriodSeconds", "managedFields",
	} {
		unstructured.RemoveNestedField(obj.Object, "metadata", field)
	}
}
