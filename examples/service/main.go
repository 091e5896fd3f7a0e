// Service is a web service that imports Keelson, without package cli. Tenants create connectors through its own REST API, and workers run
// their partitions. See docs/embedding.md.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/trace"
	"golang.org/x/sync/errgroup"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/logging"
)

// host is what the service has without Keelson.
type host struct {
	log     *slog.Logger
	metrics *prometheus.Registry
	traces  trace.TracerProvider
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	h := host{log: slog.New(slog.NewJSONHandler(os.Stderr, nil)), metrics: prometheus.NewRegistry(), traces: otel.GetTracerProvider()}

	var err error
	switch strings.Join(os.Args[1:], " ") {
	case "secret":
		err = printSecret()
	case "replica":
		err = h.replica(ctx)
	case "worker":
		err = serve(ctx, h.runWorker, h.metricsServer())
	default:
		err = errors.New("usage: service secret|replica|worker")
	}
	if err != nil {
		log.Fatal(err)
	}
}

func printSecret() error {
	secret := controlplane.NewSecret()
	credential, err := controlplane.AgentCredential(secret)
	if err == nil {
		_, err = fmt.Printf("CLUSTER_SECRET=%s\nWORKER_CREDENTIAL=%s\n", secret, credential)
	}
	return err
}

// config returns the settings of a replica that do not depend on where it runs, so a test uses them too.
func (h host) config() controlplane.Config {
	self := new(controlplane.Self)
	return controlplane.Config{
		Parts: parts, Self: self, Admission: []admission.Plugin{limitPartitions(self.Client())},
		Logger: logging.FromSlog(h.log), Metrics: h.metrics, TracerProvider: h.traces,
	}
}

func (h host) newControlPlane() (*controlplane.ControlPlane, error) {
	cfg := h.config()
	cfg.DataDir, cfg.Listen = env("DATA_DIR"), env("CLUSTER_LISTEN")
	cfg.Join = controlplane.JoinConfig{Servers: strings.Split(env("CLUSTER_SERVERS"), ","), Secret: env("CLUSTER_SECRET")}
	return controlplane.New(cfg)
}

func (h host) runWorker(ctx context.Context) error {
	cfg := agent.Config{Logger: logging.FromSlog(h.log), Metrics: h.metrics, TracerProvider: h.traces}
	cfg.DataDir, cfg.Object = env("DATA_DIR"), &Worker{Name: env("WORKER_NAME")}
	cfg.Servers, cfg.Token = strings.Split(env("CLUSTER_SERVERS"), ","), env("WORKER_CREDENTIAL")
	if err := parts.FillAgent(&cfg, nil); err != nil {
		return err
	}
	worker, err := agent.Join(ctx, cfg)
	if err != nil {
		return err
	}
	return worker.Run(ctx)
}

func (h host) replica(ctx context.Context) error {
	keys, err := parseKeys(env("API_KEYS"))
	if err != nil {
		return err
	}
	cp, err := h.newControlPlane()
	if err != nil {
		return err
	}
	rest := &api{host: h, client: cp.Client(), health: cp.Health, keys: keys, stopping: ctx}
	return serve(ctx, cp.Run, newServer(env("HTTP_LISTEN"), rest.handler()), h.metricsServer())
}

// metricsServer has an address of its own, since metrics name the tenants.
func (h host) metricsServer() *http.Server {
	return newServer(env("METRICS_LISTEN"), promhttp.HandlerFor(h.metrics, promhttp.HandlerOpts{}))
}

func newServer(address string, handler http.Handler) *http.Server {
	return &http.Server{Addr: address, Handler: handler, ReadHeaderTimeout: 10 * time.Second, IdleTimeout: time.Minute}
}

// serve runs Keelson and HTTP servers until ctx is canceled or one fails. The servers stop first, since their requests need Keelson.
func serve(ctx context.Context, keelson func(context.Context) error, servers ...*http.Server) error {
	group, running := errgroup.WithContext(ctx)
	outlasting, stopKeelson := context.WithCancel(context.WithoutCancel(ctx))
	group.Go(func() error { return keelson(outlasting) })
	for _, server := range servers {
		group.Go(func() error {
			if err := server.ListenAndServe(); !errors.Is(err, http.ErrServerClosed) {
				return err
			}
			return nil
		})
	}

	<-running.Done()
	grace, cancel := context.WithTimeout(outlasting, requestTimeout)
	defer cancel()
	for _, server := range servers {
		_ = server.Shutdown(grace) // requests that outlast the grace period end with the process
	}
	stopKeelson()
	return group.Wait()
}

func env(name string) string {
	value := os.Getenv(name)
	if value == "" {
		log.Fatalf("set the environment variable %s: see docs/embedding.md", name)
	}
	return value
}
