// Runs one of three servers with hashicorp/raft and its BoltDB store. `programs.ts` describes the arguments and the
// output.
//
// The server that gets the IN_FLIGHT arguments bootstraps the cluster, so it becomes the leader. The leader makes the
// calls itself, each from its own goroutine, so there is no client. The state machine is empty, and no snapshots are
// taken.
package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sort"
	"strconv"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb"
)

// The command size: a 12-byte key plus a 100-byte value.
const commandBytes = 112

const servers = 3

type emptyMachine struct{}

func (emptyMachine) Apply(*raft.Log) interface{} { return nil }

func (emptyMachine) Snapshot() (raft.FSMSnapshot, error) { return nil, errors.New("there is no state") }

func (emptyMachine) Restore(state io.ReadCloser) error { return state.Close() }

func main() {
	if len(os.Args) < 3+servers {
		fmt.Fprintln(os.Stderr, "usage: hashicorp DIRECTORY ID ADDRESS ADDRESS ADDRESS [SECONDS IN_FLIGHT...]")
		os.Exit(2)
	}
	directory, addresses, task := os.Args[1], os.Args[3:3+servers], os.Args[3+servers:]
	server := start(directory, addresses[number(os.Args[2])-1])
	if len(task) == 0 {
		select {}
	}
	found(server, addresses)
	seconds, err := strconv.ParseFloat(task[0], 64)
	check("read the seconds", err)
	for _, inFlight := range task[1:] {
		measure(server, number(inFlight), time.Duration(seconds*float64(time.Second)))
	}
}

func start(directory, address string) *raft.Raft {
	config := raft.DefaultConfig()
	config.LocalID = raft.ServerID(address)
	config.LogOutput = io.Discard
	config.SnapshotThreshold = 1 << 30
	// Use the largest number of entries per write and per message that the library allows.
	config.MaxAppendEntries = 1024
	store, err := raftboltdb.NewBoltStore(filepath.Join(directory, "raft.db"))
	check("open the store", err)
	transport, err := raft.NewTCPTransport(address, nil, 3, 5*time.Second, io.Discard)
	check("listen", err)
	server, err := raft.NewRaft(config, emptyMachine{}, store, store, raft.NewDiscardSnapshotStore(), transport)
	check("start", err)
	return server
}

// Bootstraps the cluster and waits until this server is the leader.
func found(server *raft.Raft, addresses []string) {
	var members raft.Configuration
	for _, address := range addresses {
		members.Servers = append(members.Servers, raft.Server{ID: raft.ServerID(address), Address: raft.ServerAddress(address)})
	}
	check("found the cluster", server.BootstrapCluster(members).Error())
	for server.State() != raft.Leader {
		time.Sleep(20 * time.Millisecond)
	}
}

// Calls that start before `from` are the warm-up, which lasts a tenth of the duration.
func measure(server *raft.Raft, inFlight int, duration time.Duration) {
	from := time.Now().Add(duration / 10)
	until := from.Add(duration)
	durations := make([][]float64, inFlight)
	var callers sync.WaitGroup
	for caller := range durations {
		callers.Add(1)
		go func(own *[]float64) {
			defer callers.Done()
			for begun := time.Now(); begun.Before(until); begun = time.Now() {
				check("apply a command", server.Apply(make([]byte, commandBytes), 0).Error())
				if !begun.Before(from) {
					*own = append(*own, time.Since(begun).Seconds()*1000)
				}
			}
		}(&durations[caller])
	}
	callers.Wait()
	elapsed := time.Since(from).Seconds()
	var all []float64
	for _, own := range durations {
		all = append(all, own...)
	}
	sort.Float64s(all)
	median := 0.0
	if len(all) > 0 {
		median = (all[(len(all)-1)/2] + all[len(all)/2]) / 2
	}
	fmt.Printf("%d %.1f %.4f\n", inFlight, float64(len(all))/elapsed, median)
}

func number(text string) int {
	value, err := strconv.Atoi(text)
	check("read a number", err)
	return value
}

func check(what string, err error) {
	if err == nil {
		return
	}
	fmt.Fprintf(os.Stderr, "hashicorp/raft: cannot %s: %v\n", what, err)
	os.Exit(1)
}
