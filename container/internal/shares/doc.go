// Package shares divides one sort of an agent's work among namespaces, so that none can hold up another.
package shares
