package managertest

import (
	"context"
	"encoding/base64"
	"fmt"
	"net/url"
	"slices"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/crd"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest/internal/explore"
	"github.com/keelson-dev/keelson/controller/controllertest/internal/manifests"
	"github.com/keelson-dev/keelson/controller/controllertest/internal/vary"
)

// Apply creates or updates the objects of a manifest as the test's user, like [controllertest.ControlPlane.Apply]. A field that the
// manifest leaves out stays as it is; set it to null to remove it.
func (cp *ControlPlane) Apply(manifest string) []kind.Instance {
	cp.t.Helper()
	ctx, cancel := context.WithTimeout(cp.t.Context(), startTime)
	defer cancel()
	out, err := client.Apply(ctx, cp.Cluster.ClientFor(authn.System("test")), cp.Cluster.Kinds(), []byte(manifest))
	for _, obj := range out {
		if _, ok := obj.(*crd.CustomResourceDefinition); ok && err == nil {
			err = cp.served(ctx, []string{obj.GetName()})
		}
	}
	if err != nil {
		cp.t.Fatalf("managertest: %v", err)
	}
	explore.Remark(cp.t, cp.applied.Record(cp.Cluster.Kinds(), []byte(manifest), out)...)
	return out
}

// install creates the CRDs and webhook configurations in the files, and waits until the CRDs are served.
func (cp *ControlPlane) install(ctx context.Context, paths []string, authority []byte) error {
	var names []string
	for _, path := range paths {
		files, err := manifests.Files(path)
		if err != nil {
			return fmt.Errorf("reading Manifests: %w", err)
		}
		found := 0
		for _, file := range files {
			objects, err := cp.prepare(file)
			if err != nil {
				return fmt.Errorf("%s: %w", file, err)
			}
			found += len(objects)
			for _, obj := range objects {
				if obj.crdName != "" {
					names = append(names, obj.crdName)
				}
				if err := obj.install(ctx, cp, authority); err != nil {
					return fmt.Errorf("%s: %w", file, err)
				}
			}
		}
		if found == 0 && !slices.Equal(files, []string{path}) {
			return fmt.Errorf("Config.Manifests: the folder %s has no CustomResourceDefinition and no webhook configuration; name the folder in it that does, such as config/crd/bases", path)
		}
	}
	return cp.served(ctx, names)
}

// served waits until the named CRDs are established.
func (cp *ControlPlane) served(ctx context.Context, names []string) error {
	definitions := controller.NewInformer(cp.Cluster.Client(), crd.Type(), controller.InformerConfig{})
	following, cancel := context.WithCancel(ctx)
	done := make(chan error, 1)
	go func() { done <- definitions.Run(following) }()
	defer func() {
		cancel()
		<-done
	}()
	for _, name := range names {
		if _, err := definitions.WaitFor(ctx, "", name, func(d *crd.CustomResourceDefinition, exists bool) bool { return exists && crd.InForce(d) }); err != nil {
			return fmt.Errorf("CRD %s is not served: %w", name, err)
		}
	}
	return nil
}

// prepare returns the objects of a file in the form in which this control plane installs them.
func (cp *ControlPlane) prepare(file string) ([]prepared, error) {
	if cp.exploration == nil {
		return prepareFile(file)
	}
	objects, err := cp.read(file)
	if err != nil {
		return nil, err
	}
	all := make([]prepared, len(objects))
	for i, obj := range objects {
		if obj.GetKind() == crdKind {
			obj = cp.schemas.strip(offerConversion(obj, true))
		}
		if all[i], err = prepare(obj); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// read is like the function read, for an exploration. It reads a file once, and drops the descriptions, which are most of a CRD.
func (cp *ControlPlane) read(file string) ([]*unstructured.Unstructured, error) {
	if objects, ok := cp.exploration.Shared().Load(file); ok {
		return objects.([]*unstructured.Unstructured), nil
	}
	objects, err := read(file)
	if err != nil {
		return nil, err
	}
	for _, obj := range objects {
		dropDescriptions(obj.Object)
	}
	cp.exploration.Shared().Store(file, objects)
	return objects, nil
}

// dropDescriptions removes the descriptions from the schemas in a JSON tree, except those that an exploration obeys.
func dropDescriptions(tree any) {
	switch v := tree.(type) {
	case []any:
		for _, item := range v {
			dropDescriptions(item)
		}
	case map[string]any:
		if text, ok := v["description"].(string); ok && !vary.IsSticky(text) {
			delete(v, "description")
		}
		_, schema := v["type"].(string)
		for key, value := range v {
			if !schema || (key != "default" && key != "enum") { // these hold data
				dropDescriptions(value)
			}
		}
	}
}

// read returns the objects in a file that install creates.
func read(file string) ([]*unstructured.Unstructured, error) {
	return manifests.Read(file, installedKinds())
}

const crdKind = "CustomResourceDefinition"

func installedKinds() []string {
	return []string{crdKind, "MutatingWebhookConfiguration", "ValidatingWebhookConfiguration"}
}

// redirect points an object's webhooks at the test's webhook server.
func redirect(obj *unstructured.Unstructured, authority []byte) {
	if conversion, ok, _ := unstructured.NestedMap(obj.Object, "spec", "conversion", "webhook", "clientConfig"); ok {
		conversion = redirected(conversion, convertPath, authority)
		_ = unstructured.SetNestedMap(obj.Object, conversion, "spec", "conversion", "webhook", "clientConfig")
	}
	hooks, _, _ := unstructured.NestedSlice(obj.Object, "webhooks")
	for _, h := range hooks {
		if h, ok := h.(map[string]any); ok {
			cfg, _, _ := unstructured.NestedMap(h, "clientConfig")
			h["clientConfig"] = redirected(cfg, "/", authority)
		}
	}
	if hooks != nil {
		_ = unstructured.SetNestedSlice(obj.Object, hooks, "webhooks")
	}
}

// redirected returns a webhook's address on the test's server, with the same path.
func redirected(cfg map[string]any, path string, authority []byte) map[string]any {
	if p, ok, _ := unstructured.NestedString(cfg, "service", "path"); ok {
		path = p
	} else if text, ok, _ := unstructured.NestedString(cfg, "url"); ok {
		if u, err := url.Parse(text); err == nil {
			path = u.Path
		}
	}
	return map[string]any{"url": "https://" + webhookHost + path, "caBundle": base64.StdEncoding.EncodeToString(authority)}
}
