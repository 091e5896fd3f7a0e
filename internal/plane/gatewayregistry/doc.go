// Package gatewayregistry is what any member knows of gateways: which exist, and what they report about themselves and their requests.
//
// A [Registry] authorizes a report, and passes it to the member that runs the controllers. There it goes to the gateways.Monitor, and its
// counts of requests to the evidence.Store. The list of gateways comes from their records and certificates, and needs no quorum.
package gatewayregistry

// Tested in gateway and internal/tests/outages.
