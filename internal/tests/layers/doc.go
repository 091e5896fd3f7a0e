// Package layers has only tests, which check the structure of the module: its three layers, what each block may link, and where heavy
// dependencies may be imported. Each failure states the reason for its rule.
package layers
