package command

import (
	"net"
	"net/url"
	"os"
	"slices"
)

// joinServers returns the URLs at which an agent or node joins. The URL that this command uses comes first if it is not a member's own,
// since it is then a load balancer's or a DNS name, and the machine may be unable to reach the members.
func (r *remote) joinServers(members []string) []string {
	used, err := url.Parse(r.config.Server)
	switch {
	case err != nil || slices.Contains(members, "https://"+used.Host):
	case r.config.ServerName != "" || r.config.Insecure: // the certificate may lack its name
	case used.Path != "" && used.Path != "/": // a proxy that terminates TLS
	case used.Hostname() == os.Getenv("KUBERNETES_SERVICE_HOST"): // only pods reach it
	case isLoopbackURL(r.config.Server) && !slices.ContainsFunc(members, isLoopbackURL): // only this machine does
	default:
		return append([]string{"https://" + used.Host}, members...)
	}
	return members
}

func isLoopbackURL(server string) bool {
	u, err := url.Parse(server)
	return err == nil && (u.Hostname() == "localhost" || net.ParseIP(u.Hostname()).IsLoopback())
}
