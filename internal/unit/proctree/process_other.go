//go:build !linux && !darwin

package proctree

func pidSpace() string            { return "" }
func listPIDs() ([]int, error)    { return nil, nil }
func inspect(int) (process, bool) { return process{}, false }
func environ(int) ([]byte, bool)  { return nil, false }
