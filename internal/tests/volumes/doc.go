// Package volumes holds the black-box tests of persistent volumes: binding, attachment, CSI drivers and size limits. They share one binary,
// because linking an API server takes longer than they run. The package has no code outside its tests.
package volumes
