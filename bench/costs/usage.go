package main

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/bench/internal/measure"
)

// tick is the unit of times in /proc.
const tick = 10 * time.Millisecond

// usage is that of a process and its descendants.
type usage struct {
	cpu      time.Duration  // including those that have exited
	memory   int64          // anonymous and resident, in bytes
	commands map[string]int // the number of processes by name
}

// treeUsage is exact only while no descendant exits.
func treeUsage(root int) (usage, error) {
	entries, err := os.ReadDir("/proc")
	if err != nil {
		return usage{}, err
	}
	stats, children := map[int]stat{}, map[int][]int{}
	for _, entry := range entries {
		if s, ok := readStat(entry.Name()); ok {
			stats[s.pid], children[s.parent] = s, append(children[s.parent], s.pid)
		}
	}
	total := usage{commands: map[string]int{}}
	for queue := []int{root}; len(queue) > 0; queue = queue[1:] {
		pid := queue[0]
		own, err := measure.Of(pid)
		if err != nil && pid == root {
			return usage{}, err
		}
		total.cpu += own.CPU + stats[pid].reaped
		total.memory += own.Anonymous
		total.commands[stats[pid].name]++
		queue = append(queue, children[pid]...)
	}
	return total, nil
}

// machineCPU returns how long the machine's CPUs have been busy, which includes the kernel's threads and all other processes.
func machineCPU() (time.Duration, error) {
	content, err := os.ReadFile("/proc/stat")
	if err != nil {
		return 0, err
	}
	var user, nice, system, idle, iowait, irq, softirq time.Duration
	_, err = fmt.Sscanf(string(content), "cpu %d %d %d %d %d %d %d", &user, &nice, &system, &idle, &iowait, &irq, &softirq)
	return (user + nice + system + irq + softirq) * tick, err
}

// stat is a part of proc_pid_stat(5).
type stat struct {
	pid, parent int
	name        string
	reaped      time.Duration // the CPU time of the children that it has waited for
}

func readStat(entry string) (stat, bool) {
	pid, err := strconv.Atoi(entry)
	content, _ := os.ReadFile("/proc/" + entry + "/stat") // it may have exited
	_, rest, _ := strings.Cut(string(content), "(")
	end := strings.LastIndexByte(rest, ')')
	if err != nil || end < 0 {
		return stat{}, false
	}
	fields := strings.Fields(rest[end+1:])
	field := func(number int) int {
		value, _ := strconv.Atoi(fields[number-3])
		return value
	}
	return stat{pid: pid, parent: field(4), name: rest[:end], reaped: time.Duration(field(16)+field(17)) * tick}, true
}
