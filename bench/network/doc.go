// Command network compares Keelson's Service proxy with kube-proxy, and its DNS server with CoreDNS, in one run:
//
//	compat/conformance/build DIR kube-proxy
//	GOBIN=DIR go install github.com/coredns/coredns@v1.15.0
//	sudo go -C bench run ./network -kube-proxy DIR/kube-proxy -coredns DIR/coredns
//
// It requires Linux, root, and the commands unshare, ip and nft. It runs in a network namespace of its own. A comparison
// whose flag is missing is left out.
//
// Each server is a separate process, and reads the same Services and EndpointSlices from the same Keelson API server over
// HTTPS. Every Service has two endpoints. The servers take turns, in an order that changes between rounds. The command
// prints the median of each figure, and the median of the per-round ratios.
//
// # Proxies
//
// Both use nftables. The first sync lasts from the start of the process, on an empty ruleset, until a connection to the
// last Service is accepted. An endpoint change lasts from the write of an EndpointSlice until a connection reaches the new
// endpoint. kube-proxy's minSyncPeriod is lowered to 1 ms, so that it never waits. CPU time includes the nft processes,
// which Linux reports in units of 10 ms.
//
// # DNS servers
//
// Clients send A queries over UDP, each as soon as it has checked the previous response. Cluster names are those of random
// Services. Cached names are 1,000 names outside the cluster, and forwarded names are all different, so that each query
// reaches the upstream, a server in this process. CoreDNS has the plugins errors, kubernetes, forward, cache and
// loadbalance. Clients and upstream share the CPUs with the server, which makes the ratio of the rates smaller than that
// of the CPU times.
package main
