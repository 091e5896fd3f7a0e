package wire

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/wellknown"
)

// explanation answers ?explain=true: what the request would do, as kubectl create --raw '/api/v1/namespaces/default/pods?explain=true' -f pod.json.
type explanation struct {
	Kind    string         `json:"kind"`
	Refused string         `json:"refused,omitempty"`
	Why     *metav1.Status `json:"why,omitempty"` // with ?explain=full
	Steps   []stepOf       `json:"steps"`
	Object  kind.Instance  `json:"object,omitempty"` // as it would be answered
}

type stepOf struct {
	Stage   string   `json:"stage"`
	By      string   `json:"by,omitempty"` // the admission plugin
	Text    string   `json:"text,omitempty"`
	Changes []string `json:"changes,omitempty"`
	Refused string   `json:"refused,omitempty"`

	// With ?explain=full, for programs.
	Fields []client.Change `json:"fields,omitempty"`
	Why    *metav1.Status  `json:"why,omitempty"`
}

// explains reports whether the way is asked for: a parameter that is there and does not say false means yes, since else the request happens.
func (c *call) explains() bool {
	v := c.q["explain"]
	return len(v) > 0 && v[0] != "false" && v[0] != "0"
}

// explained tells the request's way instead of carrying it out, if that is asked for. It needs the verb explain, since it shows rules that
// the user may not read.
func (c *call) explained() (bool, error) {
	if !c.explains() {
		return false, nil
	}
	explainer, ok := c.client().(client.Explainer)
	if !ok {
		return true, notFound()
	}
	if err := c.h.allowed(c.r.Context(), c.attributes("explain")); err != nil {
		return true, err
	}
	e, err := explainer.Explain(c.r.Context(), c.req)
	if err != nil {
		return true, err
	}
	full := c.q.Get("explain") == wellknown.ExplainFull
	refusal := func(err error) (string, *metav1.Status) {
		if err == nil || !full {
			return textOf(err), nil
		}
		return err.Error(), new(statusOf(err))
	}
	out := explanation{Kind: "Explanation", Object: e.Object, Steps: make([]stepOf, len(e.Steps))}
	out.Refused, out.Why = refusal(e.Err)
	for i, s := range e.Steps {
		out.Steps[i] = stepOf{Stage: s.Stage, By: s.By, Text: s.Text}
		out.Steps[i].Refused, out.Steps[i].Why = refusal(s.Err)
		if full {
			out.Steps[i].Fields = s.Changes
			continue
		}
		for _, change := range s.Changes {
			out.Steps[i].Changes = append(out.Steps[i].Changes, change.String())
		}
	}
	return true, c.tell(out)
}

func textOf(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}
