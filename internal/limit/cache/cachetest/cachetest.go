// Package cachetest provides a cache pool for tests.
package cachetest

import "github.com/muster-sd/muster/internal/limit/cache"

// Pool returns a pool that has room for everything that a test caches.
func Pool() *cache.Pool {
	return cache.NewPool(func() int64 { return 1 << 40 }, func() bool { return false })
}
