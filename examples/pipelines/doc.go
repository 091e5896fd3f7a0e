// Pipelines is the finished program of docs/getting-started.md.
package main
