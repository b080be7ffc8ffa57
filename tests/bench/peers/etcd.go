// Puts load on etcd with etcd's own client, and prints the result as JSON. `etcd.ts` runs this program.
//
//	etcd-load -urls URL,URL… [flags] put|get|lock|offer|fill|mix|steady
//
// The client is that of etcd 3.4, which works with all later servers.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"sort"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/clientv3"
	"go.etcd.io/etcd/clientv3/concurrency"
	"go.uber.org/zap"
)

var (
	urls       = flag.String("urls", "", "the servers")
	clients    = flag.Int("clients", 1, "the number of clients, each with its own connections")
	inFlight   = flag.Int("in-flight", 1, "the number of concurrent calls")
	keys       = flag.Int("keys", 1, "the number of keys, which are used in turn")
	valueBytes = flag.Int("value-bytes", 100, "the size of a value")
	seconds    = flag.Float64("seconds", 1, "how long to measure")
	minCalls   = flag.Int64("min-calls", 0, "go on until this many calls were made")
	perSecond  = flag.Float64("per-second", 1, "the rate of an offered load")
	timeout    = flag.Duration("timeout", time.Minute, "the timeout of a put or get")
)

type result map[string]float64

var (
	connected []*clientv3.Client
	serial    atomic.Int64
	value     string
)

func main() {
	flag.Parse()
	value = strings.Repeat("v", *valueBytes)
	// Logging each failed call would slow the client down.
	silent := zap.NewProductionConfig()
	silent.Level.SetLevel(zap.FatalLevel)
	for len(connected) < *clients {
		client, err := clientv3.New(clientv3.Config{Endpoints: strings.Split(*urls, ","), LogConfig: &silent})
		check(err)
		connected = append(connected, client)
	}
	tasks := map[string]func() result{
		"put":    func() result { return closedLoop(put) },
		"get":    func() result { return closedLoop(get) },
		"lock":   contend,
		"offer":  offer,
		"fill":   fill,
		"mix":    func() result { return closedLoop(mixedCall) },
		"steady": steady,
	}
	task, isKnown := tasks[flag.Arg(0)]
	if !isKnown {
		check(fmt.Errorf("the task %q is not put, get, lock, offer, fill, mix or steady", flag.Arg(0)))
	}
	check(json.NewEncoder(os.Stdout).Encode(task()))
}

// Returns the client, the key and the context of the next call.
func next() (*clientv3.Client, string, context.Context, context.CancelFunc) {
	number := int(serial.Add(1))
	limited, cancel := context.WithTimeout(context.Background(), *timeout)
	return connected[number%len(connected)], fmt.Sprintf("key%d", number%*keys), limited, cancel
}

func put() error {
	client, key, limited, cancel := next()
	defer cancel()
	_, err := client.Put(limited, key, value)
	return err
}

// A linearizable read, which is etcd's default.
func get() error {
	client, key, limited, cancel := next()
	defer cancel()
	reply, err := client.Get(limited, key)
	if err == nil && len(reply.Kvs) == 0 {
		return fmt.Errorf("%s has no value", key)
	}
	return err
}

// Keeps calls in flight, after a warm-up that lasts a tenth as long, as `measure.ts` does.
func closedLoop(call func() error) result {
	runFor(call, duration()/10, 0)
	begun := time.Now()
	latencies := runFor(call, duration(), *minCalls)
	rate := float64(len(latencies)) / time.Since(begun).Seconds()
	return result{"calls": float64(serial.Load()), "perSecond": rate, "p50Ms": median(latencies), "p99Ms": quantile(latencies, 0.99)}
}

func runFor(call func() error, length time.Duration, calls int64) []float64 {
	until := time.Now().Add(length)
	own := make([][]float64, *inFlight)
	together(*inFlight, func(caller int) {
		for begun := time.Now(); begun.Before(until) || serial.Load() < calls; begun = time.Now() {
			check(call())
			own[caller] = append(own[caller], msSince(begun))
		}
	})
	var all []float64
	for _, latencies := range own {
		all = append(all, latencies...)
	}
	return all
}

// Starts puts at a fixed rate, and then measures the time until one takes less than 100 ms, as `overload.ts` does.
func offer() result {
	together(len(connected), func(at int) {
		_, err := connected[at].Put(context.Background(), "warm", value)
		check(err)
	})
	var done atomic.Int64
	offered, begun := 0.0, time.Now()
	for ; time.Since(begun) < duration(); time.Sleep(2 * time.Millisecond) {
		for due := time.Since(begun).Seconds() * *perSecond; offered < due && time.Since(begun) < duration(); offered++ {
			go func() {
				if put() == nil {
					done.Add(1)
				}
			}()
		}
	}
	ended, elapsed := time.Now(), time.Since(begun).Seconds()
	completed := float64(done.Load())
	for probed := ended; time.Since(ended) < 30*time.Second; probed = time.Now() {
		if put() == nil && msSince(probed) < 100 {
			break
		}
	}
	return result{"offered": offered / elapsed, "completed": completed / elapsed, "recoveryMs": msSince(ended)}
}

// All clients contend for one lock, as in `sections/locks.ts`.
func contend() result {
	var state sync.Mutex
	var released, until time.Time
	var handovers []float64
	warm, turns := map[int]bool{}, make([]float64, len(connected))
	warmUntil := time.Now().Add(duration() / 3)
	// Records a turn, and returns whether to go on.
	held := func(contender int) bool {
		state.Lock()
		defer state.Unlock()
		warm[contender] = true
		now := time.Now()
		if until.IsZero() && len(warm) == len(connected) && now.After(warmUntil) {
			until = now.Add(duration())
		} else if now.Before(until) {
			handovers = append(handovers, msSince(released))
			turns[contender]++
		}
		released = time.Now()
		return until.IsZero() || now.Before(until)
	}
	together(len(connected), func(contender int) {
		session, err := concurrency.NewSession(connected[contender])
		check(err)
		lock := concurrency.NewMutex(session, "contended")
		for goesOn := true; goesOn; {
			check(lock.Lock(context.Background()))
			goesOn = held(contender)
			check(lock.Unlock(context.Background()))
		}
	})
	sort.Float64s(turns)
	rate := float64(len(handovers)) / *seconds
	return result{"perSecond": rate, "p50Ms": median(handovers), "minTurns": turns[0], "maxTurns": turns[len(turns)-1]}
}

// Runs `count` calls of `work` concurrently, and waits for them.
func together(count int, work func(int)) {
	var running sync.WaitGroup
	for at := 0; at < count; at++ {
		running.Add(1)
		go func(at int) {
			defer running.Done()
			work(at)
		}(at)
	}
	running.Wait()
}

func duration() time.Duration { return time.Duration(*seconds * float64(time.Second)) }

func msSince(begun time.Time) float64 { return time.Since(begun).Seconds() * 1000 }

func median(numbers []float64) float64 {
	if len(numbers) == 0 {
		return 0
	}
	sort.Float64s(numbers)
	return (numbers[(len(numbers)-1)/2] + numbers[len(numbers)/2]) / 2
}

func check(err error) {
	if err != nil {
		fmt.Fprintf(os.Stderr, "Cannot call etcd: %v\n", err)
		os.Exit(1)
	}
}
