package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/bench/internal/measure"
)

const (
	applyType   = "application/apply-patch+yaml"
	mergeType   = "application/merge-patch+json"
	openAPIType = "application/com.github.proto-openapi.spec.v2@v1.0+protobuf" // as kubectl asks

	// The target ratios of kube-apiserver's CPU time to Keelson's for the rows.
	routeTarget   = 10
	openAPITarget = 3
)

// customClient sends requests about custom resources to one server over one connection.
type customClient struct {
	*contender
	conn *http.Transport
	sent int // requests about routes; it makes each one differ from the others
	crds int // how many newWideCRD has created
}

// customResources measures the rows about HTTPRoutes and /openapi/v2, on servers that hold nothing else.
func (r *run) customResources(ctx context.Context) (err error) {
	var all []*contender
	var clients []*customClient
	defer func() {
		for _, c := range clients {
			c.conn.CloseIdleConnections()
		}
		for _, c := range all {
			err = errors.Join(err, c.Stop())
		}
	}()
	for _, kind := range r.stores() {
		c, err := r.start(ctx, kind, "custom", false)
		if err != nil {
			return err
		}
		all = append(all, c)
		conn, err := c.transport()
		if err != nil {
			return err
		}
		clients = append(clients, &customClient{contender: c, conn: conn})
	}
	if r.wants("httproute") && r.routeCRD != "" {
		if err := r.routes(ctx, all, clients); err != nil {
			return err
		}
	}
	for _, installed := range r.installed {
		if r.wants("openapi") {
			if err := r.openAPI(ctx, all, clients, installed); err != nil {
				return err
			}
		}
	}
	return nil
}

// routes measures writes of an HTTPRoute.
func (r *run) routes(ctx context.Context, all []*contender, clients []*customClient) error {
	apply := func(c *customClient, name string, revision int) error {
		return c.write(ctx, http.MethodPatch, routesPath+"/"+name+"?fieldManager=bench", applyType, newRoute(name, revision))
	}
	for _, c := range clients {
		if err := c.write(ctx, http.MethodPost, definitionsPath, "application/yaml", r.routeCRD); err != nil {
			return err
		}
		// kube-apiserver delays the creates in the first seconds of a CRD, but not later ones.
		if err := poll(ctx, func() error { return c.write(ctx, http.MethodPost, routesPath, jsonType, newRoute("first", 0)) }); err != nil {
			return err
		}
		if err := errors.Join(apply(c, "changed", 0), apply(c, "unchanged", 0), apply(c, "observed", 0)); err != nil {
			return err
		}
	}
	for _, op := range []struct {
		name string
		send func(c *customClient) error
	}{
		{"create", func(c *customClient) error {
			return c.write(ctx, http.MethodPost, routesPath, jsonType, newRoute(fmt.Sprint("route-", c.sent), c.sent))
		}},
		{"server-side apply with a change", func(c *customClient) error { return apply(c, "changed", c.sent) }},
		{"server-side apply without a change", func(c *customClient) error { return apply(c, "unchanged", 0) }},
		{"status patch", func(c *customClient) error {
			return c.write(ctx, http.MethodPatch, routesPath+"/observed/status", mergeType, fmt.Sprintf(routeStatusForm, c.sent))
		}},
	} {
		err := r.rounds(all, []*row{{subject: "httproute", operation: "HTTPRoute: " + op.name, load: load{1, 1}}}, func(i, _ int) ([]measure.Sample, error) {
			s, err := all[i].Spent(func() (measure.Sample, error) {
				return measure.Each(ctx, 1, r.routeWrites, func(context.Context, int, int) error {
					clients[i].sent++
					return op.send(clients[i])
				})
			})
			return []measure.Sample{s}, err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// openAPI measures from the creation of a CRD to the first /openapi/v2 that describes it, once some CRDs are installed.
func (r *run) openAPI(ctx context.Context, all []*contender, clients []*customClient, installed int) error {
	for _, c := range clients {
		for c.crds < installed {
			if err := c.addCRD(ctx); err != nil {
				return err
			}
		}
	}
	line := &row{subject: "openapi", operation: fmt.Sprintf("first /openapi/v2 after a new CRD, with %d CRDs", installed), load: load{1, 1}}
	return r.rounds(all, []*row{line}, func(i, _ int) ([]measure.Sample, error) {
		c := clients[i]
		s, err := c.Spent(func() (measure.Sample, error) {
			return measure.Each(ctx, 1, 1, func(ctx context.Context, _, _ int) error {
				if err := c.addCRD(ctx); err != nil {
					return err
				}
				return poll(ctx, func() error { return c.published(ctx) })
			})
		})
		return []measure.Sample{s}, err
	})
}

func (c *customClient) addCRD(ctx context.Context) error {
	c.crds++
	return c.write(ctx, http.MethodPost, definitionsPath, jsonType, newWideCRD(c.crds))
}

// published returns an error unless /openapi/v2 describes the latest CRD.
func (c *customClient) published(ctx context.Context) error {
	path := fmt.Sprintf("%s/%s.g%d.bench.keelson.dev", definitionsPath, widePlural(c.crds), c.crds%wideGroups)
	crd, err := c.fetch(ctx, c.conn, jsonType, "", path)
	if err != nil {
		return err
	}
	if !bytes.Contains(crd.Body, []byte("InitialNamesAccepted")) { // so that no document is built in vain
		return errors.New("bench: the CRD is not established")
	}
	document, err := c.fetch(ctx, c.conn, openAPIType, "", "/openapi/v2")
	if err == nil && !bytes.Contains(document.Body, []byte(widePlural(c.crds))) {
		return errors.New("bench: /openapi/v2 lacks the new CRD")
	}
	return err
}

// poll repeats try until it succeeds, for at most five minutes.
func poll(ctx context.Context, try func() error) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
	defer cancel()
	for pause := 10 * time.Millisecond; ; pause = min(2*pause, time.Second) {
		err := try()
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(pause):
		}
	}
}

func (c *customClient) write(ctx context.Context, method, path, contentType, body string) error {
	req, err := http.NewRequestWithContext(ctx, method, c.URL+path, strings.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", contentType)
	res, err := c.conn.RoundTrip(req)
	if err != nil {
		return err
	}
	answer, err := io.ReadAll(res.Body)
	if err = errors.Join(err, res.Body.Close()); err == nil && res.StatusCode >= http.StatusMultipleChoices {
		return fmt.Errorf("bench: %s %s: %s: %.500s", method, path, res.Status, answer)
	}
	return err
}

// customResources prints the table of the rows that run.customResources measures.
func (r *report) customResources(b *strings.Builder) {
	kube, keelson := r.index(kubeKind), r.index(keelsonKind)
	for i, line := range append(r.of("httproute"), r.of("openapi")...) {
		if i == 0 {
			b.WriteByte('\n')
			measure.Header(b, "custom resources", "kube-apiserver CPU", "keelson CPU", "times less", "target")
		}
		target := routeTarget
		if line.subject == "openapi" {
			target = openAPITarget
		}
		less := line.ratio(kube, keelson, measure.Sample.PerOp)
		measure.Line(b, line.operation, figure(line.of(kube, measure.Sample.PerOp), measure.Span), figure(line.of(keelson, measure.Sample.PerOp), measure.Span),
			figure(less, measure.Times), figure(less, func(n float64) string { return fmt.Sprint(target) + measure.Verdict(n >= float64(target)) }))
	}
}
