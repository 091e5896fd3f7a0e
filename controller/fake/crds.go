package fake

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/keelson-dev/keelson/apiserver/crd"
	"github.com/keelson-dev/keelson/internal/yamlfile"
)

// parsedFiles has the CRDs of each file's content, by its hash. Parsing and validating them costs far more than a test, and Build has
// no other place that outlives one. Its values are read-only.
var parsedFiles sync.Map

// installCRDs stores the CRDs of files and directories, as established.
func (s *server) installCRDs(ctx context.Context, paths []string) error {
	stored, _ := s.api.Kinds().Find(crd.Type().Kind())
	for _, path := range paths {
		crds, err := readCRDs(path)
		if err != nil {
			return err
		}
		for _, shared := range crds {
			d := *shared
			identify(stored, &d)
			if _, err := s.passive.Seed(ctx, stored, &d); err != nil {
				return fmt.Errorf("%s: %w", path, err)
			}
			if !s.serves(&d) {
				return fmt.Errorf("%s: CRD %s has a name of another CRD or of a built-in kind", path, d.Name)
			}
		}
	}
	return nil
}

// serves reports whether the server has all versions that a CRD serves.
func (s *server) serves(d *crd.CustomResourceDefinition) bool {
	return !slices.ContainsFunc(d.Spec.Versions, func(v crd.DefinitionVersion) bool {
		k, ok := s.api.Kinds().ByKind(schema.GroupVersionKind{Group: d.Spec.Group, Version: v.Name, Kind: d.Spec.Names.Kind})
		isOwn := ok && k.Custom != nil && k.Plural == d.Spec.Names.Plural
		return v.Served && !isOwn
	})
}

func readCRDs(path string) ([]*crd.CustomResourceDefinition, error) {
	files, err := manifestsAt(path)
	if err != nil {
		return nil, err
	}

	var all []*crd.CustomResourceDefinition
	for _, file := range files {
		data, err := os.ReadFile(file) //nolint:gosec // the test names its own files
		if err != nil {
			return nil, err
		}
		parse, _ := parsedFiles.LoadOrStore(sha256.Sum256(data), sync.OnceValues(func() ([]*crd.CustomResourceDefinition, error) {
			return parseCRDs(data)
		}))
		crds, err := parse.(func() ([]*crd.CustomResourceDefinition, error))()
		if err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
		all = append(all, crds...)
	}
	if len(all) == 0 {
		return nil, fmt.Errorf("%s has no CustomResourceDefinition: want a path such as config/crd/bases", path)
	}
	return all, nil
}

// manifestsAt returns a file, or the manifests in a directory.
func manifestsAt(path string) ([]string, error) {
	if info, err := os.Stat(path); err != nil || !info.IsDir() {
		return []string{path}, err
	}
	entries, err := os.ReadDir(path)
	var files []string
	for _, e := range entries {
		if !e.IsDir() && slices.Contains([]string{".yaml", ".yml", ".json"}, filepath.Ext(e.Name())) {
			files = append(files, filepath.Join(path, e.Name()))
		}
	}
	return files, err
}

func parseCRDs(data []byte) ([]*crd.CustomResourceDefinition, error) {
	documents, err := yamlfile.Documents(data)
	if err != nil {
		return nil, err
	}
	var crds []*crd.CustomResourceDefinition
	for _, document := range documents {
		d, err := parseCRD(&document)
		if err != nil {
			return nil, fmt.Errorf("document %d: %w", document.Number, err)
		}
		if d != nil {
			crds = append(crds, d)
		}
	}
	return crds, nil
}

// parseCRD returns a valid and established CRD, or nil for a document of another kind.
func parseCRD(document *yamlfile.Document) (*crd.CustomResourceDefinition, error) {
	data, err := document.JSON()
	if err != nil {
		return nil, err
	}
	k := crd.Type().Kind()
	var header metav1.TypeMeta
	if isCRD := json.Unmarshal(data, &header) == nil && header.Kind == k.Name; !isCRD {
		return nil, nil
	}
	if header.APIVersion != k.APIVersion() {
		return nil, fmt.Errorf("apiVersion is %q, want %s", header.APIVersion, k.APIVersion())
	}
	obj, err := k.DecodeJSON(data, true) // as kubectl does: a misspelled field would disable its rules
	if err != nil {
		return nil, err
	}

	d := obj.(*crd.CustomResourceDefinition)
	k.Default(d)
	k.Prepare(d, nil)
	if errs := k.Validate(d, nil); len(errs) > 0 {
		return nil, fmt.Errorf("CRD %q is invalid: %w", d.Name, errs.ToAggregate())
	}
	d.Namespace, d.ResourceVersion, d.Status.AcceptedNames = "", "", d.Spec.Names
	d.Status.Conditions = []crd.Condition{
		{Type: crd.NamesAccepted, Status: metav1.ConditionTrue, Reason: "NoConflicts"},
		{Type: crd.Established, Status: metav1.ConditionTrue, Reason: "InitialNamesAccepted"},
	}
	return d, nil
}
