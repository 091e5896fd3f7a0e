package managertest

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"os"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/crd"
	"github.com/keelson-dev/keelson/controller/controllertest/internal/manifests"
	"github.com/keelson-dev/keelson/internal/collection/memo"
)

// preparedFiles has the files of Config.Manifests by their content, so that a process parses each once. Its limit is in their bytes.
var preparedFiles = memo.Table[[]prepared]{Limit: 32 << 20}

// placeholderCA stands for the CA of a control plane's webhooks.
const placeholderCA = "the CA of managertest's webhooks"

// prepared is an object to install, with its webhooks redirected. It is immutable, and belongs to no control plane.
type prepared struct {
	data       []byte                        // JSON, with placeholderCA
	crdName    string                        // empty for other kinds
	definition *crd.CustomResourceDefinition // data decoded; nil if it is no CRD, or must be applied
}

// prepare may change obj.
func prepare(obj *unstructured.Unstructured) (p prepared, err error) {
	if obj.GetKind() == crdKind {
		p.crdName = obj.GetName()
	}
	redirect(obj, []byte(placeholderCA))
	p.data, err = json.Marshal(obj.Object)
	return p, err
}

// prepareFile returns the objects of a file that a control plane installs.
func prepareFile(file string) ([]prepared, error) {
	content, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	key := sha256.Sum256(content)
	if all, found := preparedFiles.Get(key); found {
		return all, nil
	}

	objects, err := manifests.Parse(content, installedKinds())
	if err != nil {
		return nil, err
	}
	all := make([]prepared, len(objects))
	for i, obj := range objects {
		if all[i], err = prepare(offerConversion(obj, false)); err != nil {
			return nil, err
		}
		if k := crd.Type().Kind(); obj.GroupVersionKind() == k.GroupVersionKind() {
			if decoded, err := k.DecodeJSON(all[i].data, true); err == nil { // otherwise Apply reports the error
				all[i].definition = decoded.(*crd.CustomResourceDefinition)
			}
		}
	}
	preparedFiles.Put(key, all, len(content))
	return all, nil
}

// install creates or updates the object. authority is the CA of the control plane's webhooks.
func (p prepared) install(ctx context.Context, cp *ControlPlane, authority []byte) error {
	if p.definition != nil {
		if _, err := client.For(cp.Cluster.Client(), crd.Type()).Create(ctx, withAuthority(*p.definition, authority)); err == nil {
			return nil
		}
	}

	// This costs several times as much, but also updates a CRD that two files have.
	encode := func(ca []byte) []byte { return base64.StdEncoding.AppendEncode(nil, ca) }
	data := bytes.ReplaceAll(p.data, encode([]byte(placeholderCA)), encode(authority))
	_, err := client.Apply(ctx, cp.Cluster.Client(), cp.Cluster.Kinds(), data)
	return err
}

// withAuthority replaces placeholderCA. The result shares its schemas with d.
func withAuthority(d crd.CustomResourceDefinition, authority []byte) *crd.CustomResourceDefinition {
	if c := d.Spec.Conversion; c != nil && c.Webhook != nil && c.Webhook.ClientConfig != nil {
		webhook := *c.Webhook
		webhook.ClientConfig = &crd.WebhookClientConfig{URL: webhook.ClientConfig.URL, CABundle: authority}
		d.Spec.Conversion = &crd.Conversion{Strategy: c.Strategy, Webhook: &webhook}
	}
	return &d
}
