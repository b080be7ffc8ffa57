// The workloads of `../records/workloads.ts`, as tasks of `etcd.go`.
package main

import (
	"context"
	"flag"
	"fmt"
	"math"
	"math/rand"
	"sort"
	"sync"
	"time"

	"go.etcd.io/etcd/clientv3"
)

var (
	record    = flag.String("record", "", "the value of a record")
	readShare = flag.Float64("read-share", 0, "the share of reads in a mix")
	readKind  = flag.String("read", "get", "get or scan")
	writeKind = flag.String("write", "update", "update, insert, modify or large")
)

const (
	maxScanned = 100
	largeKeys  = 200
)

func keyOf(number int) string { return fmt.Sprintf("user%010d", uint32(number)*2654435761) }

func skewedKey() string { return keyOf(int(math.Pow(float64(*keys), rand.Float64())) - 1) }

func putRecord(key string) error {
	_, err := connected[0].Put(context.Background(), key, *record)
	return err
}

func getRecords(key string, options ...clientv3.OpOption) error {
	reply, err := connected[0].Get(context.Background(), key, options...)
	if err == nil && len(reply.Kvs) == 0 {
		return fmt.Errorf("%s has no value", key)
	}
	return err
}

// etcd counts all keys of a range, whatever the limit. So the range ends where twice the limit is expected.
func scan(from string, limit int) error {
	var start int
	if _, err := fmt.Sscanf(from, "user%d", &start); err != nil {
		return err
	}
	end := math.Min(float64(start)+float64(2*limit)*(1<<32)/float64(*keys), 1<<32)
	return getRecords(from, clientv3.WithRange(fmt.Sprintf("user%010d", int(end))), clientv3.WithLimit(int64(limit)))
}

// Without a seed, Go before 1.20 would insert the same keys in every run.
func init() { rand.Seed(time.Now().UnixNano()) }

func fill() result {
	together(*inFlight, func(caller int) {
		for number := caller; number < *keys; number += *inFlight {
			check(putRecord(keyOf(number)))
		}
	})
	return result{}
}

func mixedCall() error {
	serial.Add(1)
	key := skewedKey()
	if rand.Float64() < *readShare {
		if *readKind == "scan" {
			return scan(key, 1+rand.Intn(maxScanned))
		}
		return getRecords(key)
	}
	switch *writeKind {
	case "insert":
		key = keyOf(int(rand.Uint32()))
	case "large":
		key = fmt.Sprintf("large%d", rand.Intn(largeKeys))
	case "modify":
		check(getRecords(key))
	}
	return putRecord(key)
}

// Starts puts at a fixed rate, and counts each latency from when the put was due.
func steady() result {
	check(putRecord(skewedKey()))
	latencies := make([]float64, int(math.Ceil(*seconds**perSecond)))
	var running sync.WaitGroup
	begun := time.Now()
	for at := range latencies {
		due := begun.Add(time.Duration(float64(at) / *perSecond * float64(time.Second)))
		time.Sleep(time.Until(due))
		running.Add(1)
		go func(at int) {
			defer running.Done()
			check(putRecord(skewedKey()))
			latencies[at] = msSince(due)
		}(at)
	}
	running.Wait()
	return result{
		"calls":  float64(len(latencies)),
		"p50Ms":  quantile(latencies, 0.5),
		"p99Ms":  quantile(latencies, 0.99),
		"p999Ms": quantile(latencies, 0.999),
		"maxMs":  quantile(latencies, 1),
	}
}

func quantile(numbers []float64, share float64) float64 {
	if len(numbers) == 0 {
		return 0
	}
	sort.Float64s(numbers)
	return numbers[int(math.Ceil(share*float64(len(numbers))))-1]
}
