package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/audit"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/apiserver/wire"
	"github.com/keelson-dev/keelson/controller/controllertest/assets/internal/apis"
	"github.com/keelson-dev/keelson/controller/internal/gated"
	"github.com/keelson-dev/keelson/internal/release"
	"github.com/keelson-dev/keelson/store"
)

// kubernetesVersion is what the API server returns at /version.
func kubernetesVersion() string { return wire.DefaultVersion + "+" + release.Metadata() }

// apiServer holds the parsed flags of kube-apiserver.
type apiServer struct {
	serving        servingFlags
	authentication authenticationFlags
	authorization  authorizationFlags
	admission      admissionFlags
	kubelet        kubeletFlags
	etcd           etcdSnapshot

	services              string
	privileged            bool
	eventTTL              time.Duration
	compaction            *time.Duration // nil leaves the store's defaults
	auditPolicy, auditLog string

	gates map[string]bool
	apis  *apis.Selection
}

func parseAPIServer(args []string, out io.Writer) (s *apiServer, err error) {
	s = &apiServer{}
	o := newOptions("kube-apiserver", out)
	s.serving.declare(o)
	s.authentication.declare(o)
	s.authorization.declare(o)
	s.admission.declare(o)
	s.kubelet.declare(o)
	s.etcd.declare(o)
	o.StringVar(&s.services, "service-cluster-ip-range", "", "the CIDR of cluster IPs, or one of each IP family; the default is 10.0.0.0/24")
	o.BoolVar(&s.privileged, "allow-privileged", false, "allow privileged containers")
	o.DurationVar(&s.eventTTL, "event-ttl", time.Hour, "how long Events are kept")
	o.Func("etcd-compaction-interval", "how long old revisions can be read; 0 keeps all of them", func(value string) error {
		d, err := time.ParseDuration(value)
		if s.compaction = &d; err != nil || d < 0 {
			return errors.New("want a duration such as 5m, or 0")
		}
		return nil
	})
	o.StringVar(&s.auditPolicy, "audit-policy-file", "", "the audit policy; without one, nothing is logged")
	o.StringVar(&s.auditLog, "audit-log-path", "", "the audit log, or - for standard output")
	gates := o.list("feature-gates", "Name=true or Name=false; a value that Keelson does not implement is rejected")
	runtimeConfig := o.list("runtime-config", "APIs to turn on or off, such as api/beta=true, resource.k8s.io/v1beta2 or batch/v1/jobs=false")
	declareOthers(o)
	if err := o.parse(args, "Kubernetes "+kubernetesVersion()); err != nil {
		return nil, err
	}
	if s.serving.writeDelay, err = parseWriteDelay(os.Getenv(writeDelayVariable)); err != nil {
		return nil, err
	}
	if s.gates, err = gated.Parse(*gates); err != nil {
		return nil, fmt.Errorf("--feature-gates: %w", err)
	}
	if s.apis, err = apis.Select(*runtimeConfig, s.gates); err != nil {
		return nil, fmt.Errorf("--runtime-config: %w", err)
	}
	return s, s.admission.check(s.gates)
}

// runAPIServer serves a cluster in memory until ctx is canceled.
func runAPIServer(ctx context.Context, args []string, out io.Writer) error {
	s, err := parseAPIServer(args, out)
	if err != nil {
		return err
	}
	cfg, err := s.config(out)
	if err != nil {
		return err
	}
	snapshot, err := s.etcd.load(ctx)
	if err != nil {
		return err
	}
	cfg.Store = func(c *store.Config) {
		if c.Restore = snapshot; s.compaction != nil {
			c.Retention, c.RetainRevisions, c.RetainBytes = cmp.Or(*s.compaction, -1), -1, 0
		}
	}
	var cluster *keelson.Cluster
	if err := addControllers(os.Getenv(controllersVariable), cfg, func() *kind.Set { return cluster.Kinds() }); err != nil {
		return err
	}
	if cluster, err = keelson.New(*cfg); err != nil {
		return err
	}
	return s.serving.serve(ctx, cluster, s.gates, s.etcd.save)
}

// config returns the configuration that the flags describe, without controllers.
func (s *apiServer) config(out io.Writer) (c *keelson.Config, err error) {
	c = &keelson.Config{
		Without:         keelson.Controllers | keelson.Scheduler,
		DeletedPodsStay: 25 * time.Millisecond, // as long as two writes to etcd take on a busy machine
	}
	if c.ServiceRange, c.SecondaryServiceRange, err = parseServiceCIDRs(cmp.Or(s.services, "10.0.0.0/24")); err != nil {
		return nil, fmt.Errorf("--service-cluster-ip-range: %q: want one CIDR such as 10.0.0.0/24, or one of each IP family: %w", s.services, err)
	}
	adjust(c, func(cfg *apiserver.Config) {
		cfg.Kinds = s.apis.Kinds(gated.Kinds(cfg.Kinds, s.gates, s.privileged))
		cfg.Hidden = func(r schema.GroupVersionResource) bool { return !s.apis.Serves(r) }
		cfg.FeatureGates, cfg.EventTTL, cfg.MaxObjectBytes = s.gates, s.eventTTL, gated.MaxObjectBytes
		cfg.EmptyValuesDiffer = true
		if s.eventTTL == 0 {
			cfg.EventTTL = -1
		}
	})
	// Each step depends on the settings of the previous ones.
	if err := errors.Join(s.serving.apply(c), s.authentication.apply(c), s.authorization.apply(c), s.kubelet.apply(c), s.audit(c, out)); err != nil {
		return nil, err
	}
	s.admission.apply(c)
	adjust(c, func(cfg *apiserver.Config) { addLags(cfg, s.serving.writeDelay) })
	return c, nil
}

func parseServiceCIDRs(text string) (primary, secondary netip.Prefix, err error) {
	first, second, dual := strings.Cut(text, ",")
	if primary, err = netip.ParsePrefix(first); err != nil || !dual {
		return primary, secondary, err
	}
	if secondary, err = netip.ParsePrefix(second); err == nil && primary.Addr().Is4() == secondary.Addr().Is4() {
		err = errors.New("both are of the same family")
	}
	return primary, secondary, err
}

func (s *apiServer) audit(c *keelson.Config, out io.Writer) error {
	if s.auditPolicy == "" || s.auditLog == "" {
		return nil
	}
	data, err := os.ReadFile(s.auditPolicy)
	if err != nil {
		return fmt.Errorf("--audit-policy-file: %w", err)
	}
	policy, err := audit.ReadPolicy(data)
	if err != nil {
		return fmt.Errorf("--audit-policy-file: %w", err)
	}
	if s.auditLog != "-" {
		if out, err = os.OpenFile(s.auditLog, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600); err != nil { // open until the process exits
			return fmt.Errorf("--audit-log-path: %w", err)
		}
	}
	c.Audit = &audit.Config{Policy: policy, Writer: out}
	return nil
}
