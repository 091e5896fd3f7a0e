package main

import (
	"context"
	"math/rand/v2"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/gateway"
)

// routeTo serves each app at APP.NAMESPACE.DOMAIN. It reads from an informer, so it needs no request to the API.
func routeTo(cache *controller.Informer[*App]) gateway.Route {
	return func(r *http.Request) (gateway.Target, error) {
		name, rest, _ := strings.Cut(strings.ToLower(r.Host), ".")
		namespace, _, _ := strings.Cut(rest, ".")
		app, ok := cache.Get(namespace, name)
		if !ok {
			return gateway.Target{}, &gateway.Error{Code: http.StatusNotFound, Message: "no such app"}
		}
		set := name + stable
		if c := app.Spec.Canary; c != nil && c.Script == app.Status.Canary && rand.Int32N(100) < c.Percent {
			set = name + canary
		}
		return gateway.Target{Namespace: namespace, Set: set, Port: "http", Concurrency: int(app.Spec.Concurrency)}, nil
	}
}

// serve runs a gateway until ctx is canceled, and then lets its requests finish.
func serve(ctx context.Context, c client.Client, listener net.Listener, log *zap.Logger) error {
	cache := controller.NewInformer(c, apps, controller.InformerConfig{Logger: log})
	cfg := gateway.Config{Sets: tracks.Kind(), Logger: log, Metrics: prometheus.DefaultRegisterer}
	handler, err := gateway.New(c, instances.Kind(), routeTo(cache), cfg)
	if err != nil {
		return err
	}
	defer handler.Close()
	web := &http.Server{Handler: handler, ReadHeaderTimeout: 10 * time.Second, IdleTimeout: time.Minute}
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return cache.Run(ctx) })
	group.Go(func() error {
		err := cache.Wait(ctx) // an empty cache would turn every request into a 404
		if err == nil {
			err = web.Serve(listener)
		}
		if ctx.Err() != nil {
			return nil
		}
		return err
	})
	<-ctx.Done()
	grace, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	group.Go(func() error { return web.Shutdown(grace) })
	return group.Wait()
}

// serveMetrics serves them until the process exits. They need their own address, since they name all apps.
func serveMetrics(address string) error {
	if address == "" {
		return nil
	}
	listener, err := net.Listen("tcp", address)
	if err == nil {
		web := &http.Server{Handler: promhttp.Handler(), ReadHeaderTimeout: 10 * time.Second}
		go func() { _ = web.Serve(listener) }() // it retries temporary errors
	}
	return err
}
