package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"runtime"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/keelson-dev/keelson/store"
	"github.com/keelson-dev/keelson/store/etcdapi"
)

// etcdVersion is the version of etcd whose API is served.
const etcdVersion = "3.7.0"

// runEtcd serves a separate store over the etcd API until ctx is canceled, or the store stops.
func runEtcd(ctx context.Context, args []string, out io.Writer) (err error) {
	cfg, api := store.Config{}, etcdapi.Config{Version: etcdVersion}
	o := newOptions("etcd", out)
	urls := o.list("listen-client-urls", "the http URL to listen on")
	advertised := o.list("advertise-client-urls", "the client URLs in the member list")
	o.StringVar(&api.Name, "name", "default", "the name in the member list")
	o.StringVar(&cfg.Dir, "data-dir", "default.etcd", "the data directory")
	memory := o.Bool("unsafe-no-fsync", false, "keep the data in memory only")
	o.Int64Var(&cfg.QuotaBytes, "quota-backend-bytes", 0, "the size beyond which writes are rejected")
	o.IntVar(&api.MaxRequestBytes, "max-request-bytes", 0, "the largest request")
	o.IntVar(&api.MaxTxnOps, "max-txn-ops", 0, "the most operations in a transaction")
	o.DurationVar(&api.ProgressInterval, "watch-progress-notify-interval", 0, "how often idle watches get progress notifications")
	o.accept("there are no peers", `listen-peer-urls initial-advertise-peer-urls initial-cluster-token initial-cluster-state pre-vote?
		strict-reconfig-check? heartbeat-interval election-timeout`)
	o.accept("it only changes etcd's own diagnostics", `log-level log-outputs logger log-format metrics listen-metrics-urls enable-pprof?`)
	o.accept("it only tunes etcd's storage engine", `snapshot-count max-snapshots max-wals wal-dir backend-batch-limit backend-batch-interval`)
	o.accept("the store compacts its history by itself", `auto-compaction-mode auto-compaction-retention`)
	o.Func("initial-cluster", "must name this member only", func(value string) error {
		if strings.Contains(value, ",") {
			return errors.New("want one member")
		}
		return nil
	})
	o.reject("use flags", `config-file`)
	o.reject("there are no peers", `discovery discovery-srv peer-cert-file peer-key-file peer-trusted-ca-file`)
	o.reject("there is neither TLS nor authentication", `cert-file key-file trusted-ca-file auth-token`)
	about := fmt.Sprintf("etcd Version: %s\nGit SHA: none (Keelson %s)\nGo Version: %s\nGo OS/Arch: %s/%s", etcdVersion, version(), runtime.Version(), runtime.GOOS, runtime.GOARCH)
	if err := o.parse(args, about); err != nil {
		return err
	}
	if len(*urls) == 0 {
		*urls = []string{"http://localhost:2379"}
	}
	if len(*urls) > 1 {
		return fmt.Errorf("--listen-client-urls: there are %d, want one", len(*urls))
	}
	at, err := url.Parse((*urls)[0])
	if err != nil || at.Scheme != "http" || at.Port() == "" {
		return fmt.Errorf("--listen-client-urls: %q, want one such as http://127.0.0.1:2379", (*urls)[0])
	}
	if api.ClientURLs = *advertised; len(api.ClientURLs) == 0 {
		api.ClientURLs = *urls
	}
	api.AllowAnonymous = true // as in etcd, the URL's scheme asks for it
	if *memory {
		cfg.Dir = ""
	}
	cfg.MaxRequestBytes, cfg.MaxTxnOps = max(4<<20, 2*api.MaxRequestBytes), max(10_000, api.MaxTxnOps) // the API enforces its own limits
	s, err := store.Open(ctx, cfg)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	l, err := (&net.ListenConfig{}).Listen(ctx, "tcp", at.Host)
	if err != nil {
		return err
	}

	group, serving := errgroup.WithContext(ctx)
	group.Go(func() error { return etcdapi.New(s, api).Serve(serving, l, nil) })
	group.Go(func() error {
		if err := s.Wait(serving); serving.Err() == nil {
			return err
		}
		return nil
	})
	return group.Wait()
}
