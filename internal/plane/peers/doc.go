// Package peers carries the requests that the members of a control plane send to each other, over the connections of their stores.
//
// The leader, here, is the member that runs the controllers. It alone has their state, so the others pass such requests on to it. Each
// feature registers its own paths with a [Link]. Members of different releases exchange the queries and responses, so keep their JSON.
//
// The store authenticates the members. The package authorizes nothing: the member that a user has reached does that, since members can
// have different authorizers.
package peers

// Tested in controlplane and internal/tests/outages.
