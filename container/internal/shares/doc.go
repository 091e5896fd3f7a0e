// Package shares divides one type of an agent's work among namespaces, so that no namespace can block another.
package shares

// Tested in container.
