// Package source reads the Go source of the operator under test. It finds the constants that would make good inputs, and explains a
// coverage profile.
//
// It works on syntax alone, because type checking would need the operator's dependencies and take longer than a search. Names stand in
// for types, so a result may be wrong: a useless input costs one run.
//
// A Program is not modified after Load, and its results are in the order of the source.
package source

// Tested in controller/controllertest.
