// Package clusterroleaggregation makes ClusterRoles of others: a role with an aggregationRule has the rules of all roles that its selectors
// select, and no others. So whoever brings a kind of their own adds to what admin, edit and view allow, with a role that has the
// label rbac.authorization.k8s.io/aggregate-to-edit: "true", for instance.
//
//	err := clusterroleaggregation.New(manager, clusterroleaggregation.Config{})
//
// Rules come in the order of the selectors, and within one of the roles' names. They are applied by the manager
// clusterrole-aggregation-controller, as upstream, which takes over what somebody else wrote there.
package clusterroleaggregation

// Tested in internal/tests/controllers.
