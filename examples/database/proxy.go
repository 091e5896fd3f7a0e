package main

import (
	"context"
	"net/netip"
	"time"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/proxy/unitproxy"
	"github.com/keelson-dev/keelson/proxy/userspace"
)

// servePrimary is the command "proxy DATABASE IP:PORT".
func servePrimary(ctx context.Context, c client.Client, namespace string, args []string) (err error) {
	route := unitproxy.Route{Units: members.Kind(), Namespace: namespace, Set: args[0], Port: agent.Port{Name: "redis"}}
	route.Filter = unitproxy.Where(isPrimary)
	if route.Address, err = netip.ParseAddrPort(args[1]); err != nil {
		return err
	}
	dataplane, err := userspace.New(userspace.Config{Drain: time.Second}) // the clients of a former primary then reconnect
	if err != nil {
		return err
	}
	defer dataplane.Close()
	return unitproxy.Run(ctx, c, dataplane, unitproxy.Config{Routes: []unitproxy.Route{route}, Logger: zap.Must(zap.NewProduction())})
}
