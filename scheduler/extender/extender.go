package extender

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/scheduler"
)

// Config configures an extender. Its JSON form is that of an entry in the extenders list of a
// KubeSchedulerConfiguration, except that the scheme of URLPrefix replaces enableHTTPS.
type Config struct {
	// URLPrefix is the extender's base URL, with the scheme http or https. The verb for each type of call is appended
	// to it. If a verb is empty, that call is not made.
	URLPrefix      string `json:"urlPrefix"`
	FilterVerb     string `json:"filterVerb,omitempty"`
	PrioritizeVerb string `json:"prioritizeVerb,omitempty"`
	PreemptVerb    string `json:"preemptVerb,omitempty"`
	BindVerb       string `json:"bindVerb,omitempty"`

	// Weight multiplies the scores that the extender returns. It must be positive if PrioritizeVerb is set.
	Weight int64 `json:"weight,omitempty"`

	// HTTPTimeout limits each call to the extender. Zero means 5 seconds.
	HTTPTimeout metav1.Duration `json:"httpTimeout,omitempty"`

	// NodeCacheCapable specifies that the extender has its own cache of nodes, so requests carry only node names.
	NodeCacheCapable bool `json:"nodeCacheCapable,omitempty"`

	// ManagedResources restricts the extender to pods that request at least one of these resources. If it is empty, the
	// extender is called for every pod.
	ManagedResources []ManagedResource `json:"managedResources,omitempty"`

	// Ignorable specifies that pods are scheduled without the extender when it fails.
	Ignorable bool `json:"ignorable,omitempty"`

	// TLSConfig configures HTTPS. Nil means that the system's root CAs are trusted.
	TLSConfig *TLSConfig `json:"tlsConfig,omitempty"`
}

// ManagedResource is an extended resource that an extender manages.
type ManagedResource struct {
	Name string `json:"name"`

	// IgnoredByScheduler specifies that only the extender knows how much of the resource each node has, so other
	// plugins do not check it.
	IgnoredByScheduler bool `json:"ignoredByScheduler,omitempty"`
}

// TLSConfig specifies the trusted CAs and the client certificate. The Data fields hold PEM and take precedence over the
// File fields.
type TLSConfig struct {
	Insecure   bool   `json:"insecure,omitempty"` // skip verification of the server certificate
	ServerName string `json:"serverName,omitempty"`
	CAFile     string `json:"caFile,omitempty"`
	CertFile   string `json:"certFile,omitempty"`
	KeyFile    string `json:"keyFile,omitempty"`
	CAData     []byte `json:"caData,omitempty"`
	CertData   []byte `json:"certData,omitempty"`
	KeyData    []byte `json:"keyData,omitempty"`
}

// defaultTimeout is kube-scheduler's.
const defaultTimeout = 5 * time.Second

// maxAnswer is the maximum size of a response in bytes, which is enough for 5,000 large nodes.
const maxAnswer = 256 << 20

// Extender is a scheduler plugin that calls an external server. It is safe for concurrent use.
type Extender struct {
	cfg    Config
	client *http.Client
}

// New returns the plugin for an extender. If cfg is invalid, the error names the field. New does not contact the
// server, which need not be running yet.
func New(cfg Config) (*Extender, error) {
	u, err := url.Parse(cfg.URLPrefix)
	isHTTP := err == nil && u.Host != "" && (u.Scheme == "http" || u.Scheme == "https")
	if !isHTTP {
		return nil, fmt.Errorf("extender: URLPrefix: %q: want a URL such as https://host:8888/scheduler", cfg.URLPrefix)
	}
	noVerb := cfg.FilterVerb == "" && cfg.PrioritizeVerb == "" && cfg.PreemptVerb == "" && cfg.BindVerb == ""
	switch {
	case noVerb:
		return nil, fmt.Errorf("extender: %s: want a verb (FilterVerb, PrioritizeVerb, PreemptVerb or BindVerb)", cfg.URLPrefix)
	case cfg.PrioritizeVerb != "" && cfg.Weight <= 0:
		return nil, fmt.Errorf("extender: %s: Weight: %d: want more than 0, since there is a PrioritizeVerb", cfg.URLPrefix, cfg.Weight)
	case cfg.HTTPTimeout.Duration < 0:
		return nil, fmt.Errorf("extender: %s: HTTPTimeout: %s: want 0 or more", cfg.URLPrefix, cfg.HTTPTimeout.Duration)
	}
	for i, r := range cfg.ManagedResources {
		if r.IgnoredByScheduler && (!strings.Contains(r.Name, "/") || strings.Contains(r.Name, "kubernetes.io/")) {
			return nil, fmt.Errorf("extender: %s: ManagedResources[%d]: %q can't be ignored by the scheduler: want an extended resource such as example.com/gpu", cfg.URLPrefix, i, r.Name)
		}
	}
	transport := http.DefaultTransport.(*http.Transport).Clone()
	if cfg.TLSConfig != nil {
		if transport.TLSClientConfig, err = cfg.TLSConfig.read(); err != nil {
			return nil, fmt.Errorf("extender: %s: TLSConfig: %w", cfg.URLPrefix, err)
		}
	}
	return &Extender{cfg, &http.Client{Transport: transport, Timeout: cmp.Or(cfg.HTTPTimeout.Duration, defaultTimeout)}}, nil
}

func (t *TLSConfig) read() (*tls.Config, error) {
	out := &tls.Config{InsecureSkipVerify: t.Insecure, ServerName: t.ServerName} //nolint:gosec // the user says so
	ca, err := pem(t.CAData, t.CAFile)
	if err != nil {
		return nil, err
	}
	if ca != nil {
		if out.RootCAs = x509.NewCertPool(); !out.RootCAs.AppendCertsFromPEM(ca) {
			return nil, errors.New("CAData or CAFile: no certificate in it: want PEM")
		}
	}
	cert, err := pem(t.CertData, t.CertFile)
	if err != nil {
		return nil, err
	}
	key, err := pem(t.KeyData, t.KeyFile)
	if err != nil || (cert == nil && key == nil) {
		return out, err
	}
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		return nil, fmt.Errorf("the client's certificate and key: %w", err)
	}
	out.Certificates = []tls.Certificate{pair}
	return out, nil
}

func pem(data []byte, file string) ([]byte, error) {
	if len(data) > 0 || file == "" {
		return data, nil
	}
	return os.ReadFile(file)
}

// Close closes idle connections to the extender.
func (e *Extender) Close() { e.client.CloseIdleConnections() }

// Name implements scheduler.Plugin.
func (e *Extender) Name() string { return e.cfg.URLPrefix }

// Weight implements scheduler.Weigher.
func (e *Extender) Weight() int64 { return e.cfg.Weight }

// Answers implements scheduler.Answerer.
func (e *Extender) Answers() (out []corev1.ResourceName) {
	for _, r := range e.cfg.ManagedResources {
		if r.IgnoredByScheduler {
			out = append(out, corev1.ResourceName(r.Name))
		}
	}
	return out
}

// Group implements scheduler.Grouper. It disables grouping for units that the extender filters or prioritizes, because
// the scheduler cannot know what the results depend on.
func (e *Extender) Group(u *scheduler.Unit) (scheduler.Grouping, bool) {
	return scheduler.Grouping{}, !e.concerns(u) || (e.cfg.FilterVerb == "" && e.cfg.PrioritizeVerb == "")
}

// concerns reports whether the extender is called for a unit.
func (e *Extender) concerns(u *scheduler.Unit) bool {
	return len(e.cfg.ManagedResources) == 0 || slices.ContainsFunc(e.cfg.ManagedResources, func(r ManagedResource) bool {
		for _, containers := range [][]corev1.Container{u.Pod.Spec.Containers, u.Pod.Spec.InitContainers} {
			for i := range containers {
				_, requested := containers[i].Resources.Requests[corev1.ResourceName(r.Name)]
				_, limited := containers[i].Resources.Limits[corev1.ResourceName(r.Name)]
				if requested || limited {
					return true
				}
			}
		}
		return false
	})
}

func (e *Extender) about(u *scheduler.Unit, targets []*scheduler.Target) *question {
	q := &question{Pod: u.Pod}
	if e.cfg.NodeCacheCapable {
		names := make([]string, len(targets))
		for i, t := range targets {
			names[i] = t.Name
		}
		q.NodeNames = &names
		return q
	}
	q.Nodes = &corev1.NodeList{Items: make([]corev1.Node, len(targets))}
	for i, t := range targets {
		q.Nodes.Items[i] = *t.Node
	}
	return q
}

// FilterAll implements scheduler.FilterAll.
func (e *Extender) FilterAll(c *scheduler.Cycle, feasible []*scheduler.Target) (map[string]*scheduler.Verdict, *scheduler.Verdict) {
	if e.cfg.FilterVerb == "" || !e.concerns(c.Unit) {
		return nil, nil
	}
	var answer filtered
	err := e.ask(context.Background(), e.cfg.FilterVerb, e.about(c.Unit, feasible), &answer)
	if err == nil && answer.Error != "" {
		err = fmt.Errorf("%s: %s", e.cfg.FilterVerb, answer.Error)
	}
	var rejected map[string]*scheduler.Verdict
	if err == nil {
		rejected, err = answer.rejected(feasible)
	}
	if err != nil && !e.cfg.Ignorable {
		return nil, scheduler.Fail(err)
	}
	return rejected, nil
}

// rejected returns the targets that the response omits.
func (f *filtered) rejected(asked []*scheduler.Target) (map[string]*scheduler.Verdict, error) {
	out := make(map[string]*scheduler.Verdict, len(asked))
	for _, t := range asked {
		switch why, gone := f.FailedAndUnresolvableNodes[t.Name]; {
		case gone:
			out[t.Name] = scheduler.RejectForGood("%s", why)
		default:
			out[t.Name] = scheduler.Reject("%s", cmp.Or(f.FailedNodes[t.Name], "node(s) were left out by a scheduler extender"))
		}
	}
	var left []string
	if f.NodeNames != nil {
		left = *f.NodeNames
	} else if f.Nodes != nil {
		for i := range f.Nodes.Items {
			left = append(left, f.Nodes.Items[i].Name)
		}
	}
	for _, name := range left {
		if !slices.ContainsFunc(asked, func(t *scheduler.Target) bool { return t.Name == name }) {
			return nil, fmt.Errorf("the response has node %q, which was not in the request", name)
		}
		delete(out, name)
	}
	return out, nil
}

// priorities holds the scores that the extenders returned in a cycle.
type priorities map[*Extender]map[string]int64

// PreScore implements scheduler.PreScore. If the call to the extender fails, nodes are ranked by the other plugins
// alone.
func (e *Extender) PreScore(c *scheduler.Cycle, feasible []*scheduler.Target) *scheduler.Verdict {
	if e.cfg.PrioritizeVerb == "" || !e.concerns(c.Unit) {
		return nil
	}
	var answer []priority
	if e.ask(context.Background(), e.cfg.PrioritizeVerb, e.about(c.Unit, feasible), &answer) != nil {
		return nil
	}
	all, ok := scheduler.Load[priorities](c)
	if !ok {
		all = make(priorities)
		scheduler.Save(c, all)
	}
	all[e] = make(map[string]int64, len(answer))
	for _, p := range answer {
		all[e][p.Host] = min(max(p.Score, 0), maxPriority)
	}
	return nil
}

// Score implements scheduler.Score.
func (e *Extender) Score(c *scheduler.Cycle, t *scheduler.Target) int64 {
	all, _ := scheduler.Load[priorities](c)
	return all[e][t.Name] * scheduler.MaxScore / maxPriority
}

// ReviewVictims implements scheduler.ReviewVictims.
func (e *Extender) ReviewVictims(c *scheduler.Cycle, options map[string]scheduler.Victims) (map[string]scheduler.Victims, *scheduler.Verdict) {
	if e.cfg.PreemptVerb == "" || !e.concerns(c.Unit) {
		return options, nil
	}
	q := &preemption{Pod: c.Unit.Pod, NodeNameToVictims: make(map[string]*victims), NodeNameToMetaVictims: make(map[string]*metaVictims)}
	for name, option := range options {
		whole, meta := &victims{NumPDBViolations: int64(option.Violations)}, &metaVictims{NumPDBViolations: int64(option.Violations)}
		for _, u := range option.Units {
			whole.Pods, meta.Pods = append(whole.Pods, u.Pod), append(meta.Pods, &metaPod{string(u.Object.GetUID())})
		}
		if e.cfg.NodeCacheCapable {
			q.NodeNameToMetaVictims[name] = meta
		} else {
			q.NodeNameToVictims[name] = whole
		}
	}
	var answer preempted
	err := e.ask(context.Background(), e.cfg.PreemptVerb, q, &answer)
	var left map[string]scheduler.Victims
	if err == nil {
		left, err = answer.read(c.Snapshot)
	}
	switch {
	case err == nil:
		return left, nil
	case e.cfg.Ignorable:
		return options, nil
	}
	return nil, scheduler.Fail(err)
}

func (p *preempted) read(s *scheduler.Snapshot) (map[string]scheduler.Victims, error) {
	out := make(map[string]scheduler.Victims, len(p.NodeNameToMetaVictims))
	for name, meta := range p.NodeNameToMetaVictims {
		t, ok := s.Target(name)
		if !ok || meta == nil || len(meta.Pods) == 0 {
			return nil, fmt.Errorf("the response has node %q: want an existing node with at least one victim", name)
		}
		option := scheduler.Victims{Violations: int(meta.NumPDBViolations)}
		for _, pod := range meta.Pods {
			i := slices.IndexFunc(t.Units, func(u *scheduler.Unit) bool { return pod != nil && string(u.Object.GetUID()) == pod.UID })
			if i < 0 {
				return nil, fmt.Errorf("the response has a victim that is not on node %s", name)
			}
			option.Units = append(option.Units, t.Units[i])
		}
		slices.SortStableFunc(option.Units, func(a, b *scheduler.Unit) int { return cmp.Compare(b.Priority(), a.Priority()) })
		out[name] = option
	}
	return out, nil
}

// Bind implements scheduler.Bind.
func (e *Extender) Bind(ctx context.Context, c *scheduler.Cycle, t *scheduler.Target) *scheduler.Verdict {
	if e.cfg.BindVerb == "" || !e.concerns(c.Unit) {
		return &scheduler.Verdict{Code: scheduler.Skip}
	}
	var answer bound
	err := e.ask(ctx, e.cfg.BindVerb, &binding{
		PodName: c.Unit.Key().Name, PodNamespace: c.Unit.Key().Namespace, PodUID: c.Unit.Object.GetUID(), Node: t.Name,
	}, &answer)
	if err == nil && answer.Error != "" {
		err = fmt.Errorf("%s: %s", e.cfg.BindVerb, answer.Error)
	}
	switch {
	case err == nil:
		return nil
	case e.cfg.Ignorable:
		return &scheduler.Verdict{Code: scheduler.Skip}
	}
	return scheduler.Fail(err)
}

// ask posts a request to the extender.
func (e *Extender) ask(ctx context.Context, verb string, question, answer any) error {
	body, err := json.Marshal(question)
	if err != nil {
		return err
	}
	at := strings.TrimRight(e.cfg.URLPrefix, "/") + "/" + verb
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, at, bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := e.client.Do(req)
	if err != nil {
		return err // it names the URL
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		why, _ := io.ReadAll(io.LimitReader(resp.Body, 200))
		return fmt.Errorf("%s returned %s: %q", at, resp.Status, why)
	}
	if err := json.NewDecoder(io.LimitReader(resp.Body, maxAnswer)).Decode(answer); err != nil {
		return fmt.Errorf("%s: cannot decode the response: %w", at, err)
	}
	return nil
}
