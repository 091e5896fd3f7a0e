package proxy

// Healthy returns the health that load balancers see.
func (p *Proxy) Healthy() bool { return p.healthy() }
