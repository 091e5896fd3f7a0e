// Package controllers holds black-box tests of package controller and of the built-in controllers. It has no code outside its tests.
//
// Each test binary that uses controllertest links an API server, which takes longer than most tests run, so they share one binary.
// In the directory of package controller, which has tests of unexported code, they would also make Go compile every controller again.
//
// A controller whose Example links an API server anyway keeps its tests in its own package.
package controllers
