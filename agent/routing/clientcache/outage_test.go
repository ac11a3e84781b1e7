package clientcache

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health/prepared"
	"github.com/muster-sd/muster/internal/mvcc"
)

func TestOnlyStaleReadsFallBack(t *testing.T) {
	withCache(t, func(f *cacheFixture) {
		f.wantThrough(defaultRead, "a b")
		f.wantDNS("db", "")
		f.fail(errDown)
		f.wantDNS("db", "error")
		f.want("a b (cached)")
		f.wantThrough(defaultRead, "error")
		f.wantThrough(mvcc.ReadOptions{Token: secret, Mode: mvcc.Consistent}, "error")
		f.wantThrough(mvcc.ReadOptions{Token: "other", Mode: mvcc.Stale}, "error")
		f.takes(time.Minute, func() {
			f.wantThrough(mvcc.ReadOptions{Token: secret, Mode: mvcc.Stale, Index: 100, Wait: time.Minute}, "a b (cached)")
		})
		f.wantThrough(mvcc.ReadOptions{Token: secret, Mode: mvcc.Stale, MaxStale: 59 * time.Second}, "error")
		if s := f.cache.Status(); s.Stale != 1 || s.Age != time.Minute {
			f.t.Errorf("the status is %+v", s)
		}
		f.set(func() { f.err, f.instances = nil, "a! b!" })
		time.Sleep(2 * followRetry)
		f.want("")
	})
}

func TestOnlyTheFirstReadWaitsForHungServers(t *testing.T) {
	withCache(t, func(f *cacheFixture) {
		f.want("a b")
		f.set(func() { f.hung = true })
		f.takes(fallbackDelay, func() { f.want("a b (cached)") })
		f.takes(0, func() { f.want("a b (cached)") })
		f.set(func() { f.hung = false })
		f.want("a b")
	})
}

func TestIdleEntriesAreRevalidatedUntilTheyExpire(t *testing.T) {
	withCache(t, func(f *cacheFixture) {
		f.cache.SetMaxAge(3 * time.Hour)
		f.want("a b")
		time.Sleep(time.Hour)
		f.list("a")
		f.wantDNS("web", "a") // an idle entry does not hide a change
		time.Sleep(time.Hour)
		f.set(func() { f.instances, f.reads = "c", 0 })
		time.Sleep(time.Hour)
		if f.fail(errDown); f.reads < 6 || f.reads > 7 {
			f.t.Errorf("%d revalidations in an hour", f.reads)
		}
		f.want("c (cached)")
		f.fail(nil)
		time.Sleep(4 * time.Hour)
		if n := heldAnswers(f.cache); n != 0 {
			f.t.Errorf("%d entries are left", n)
		}
	})
}

func TestUnknownNamesEvictNoInstances(t *testing.T) {
	withCache(t, func(f *cacheFixture) {
		f.want("a b")
		time.Sleep(time.Second)
		for i := range maxFollowed + 10 {
			f.wantDNS(fmt.Sprint("db", i), "")
		}
		f.fail(errDown)
		f.want("a b (cached)")
	})
}

func TestChangedPermissionsReachIdleEntriesAndTheFile(t *testing.T) {
	for name, change := range map[string]func(*cacheFixture){
		"deleted":  func(f *cacheFixture) { f.err = errNoToken },
		"narrowed": func(f *cacheFixture) { f.granted.Open, f.hung = false, true },
	} {
		t.Run(name, func(t *testing.T) {
			withCache(t, func(f *cacheFixture) {
				f.want("a b")
				time.Sleep(31 * time.Minute)
				f.set(func() { change(f) })
				f.set(func() { f.err, f.hung = errDown, false })
				f.want("error")
				f.crash()
				f.want("error")
			})
		})
	}
}

func TestTokensBoundTheFallback(t *testing.T) {
	for want, limit := range map[string]func(*cacheFixture){
		"denied error": func(f *cacheFixture) { f.granted.ExpiresAt = time.Now().Add(time.Minute).UnixNano() },
		"error":        func(f *cacheFixture) { f.config.TokenTTL = time.Minute },
	} {
		withCache(t, func(f *cacheFixture) {
			limit(f)
			f.want("a b")
			f.fail(errDown)
			f.restart()
			f.want("a b (cached)")
			time.Sleep(time.Minute + time.Second)
			f.wantDNS("web", want)
			f.wantThrough(staleRead, "error")
		})
	}
}

func TestSavedPermissionsNeedARealOutage(t *testing.T) {
	withCache(t, func(f *cacheFixture) {
		resolve := func(token string) (cached bool, err error) {
			_, meta, err := f.cache.Read(f.t.Context(), mvcc.ReadOptions{Token: token, Mode: mvcc.Stale}, new(acl.GrantsQuery))
			return meta.Cached, err
		}
		resolve("slow")
		resolve("unused")
		f.restart()
		f.set(func() { f.hung = true })
		time.AfterFunc(2*fallbackDelay, func() { f.set(func() { f.hung = false }) })
		if cached, err := resolve("slow"); cached || err != nil {
			f.t.Errorf("with a slow server, cached is %t (error: %v)", cached, err)
		}
		time.Sleep(followFor)
		f.fail(errDown)
		if _, err := resolve("unused"); err == nil {
			f.t.Error("a token that may have been deleted since the start still has its permissions")
		}
	})
}

func (f *cacheFixture) path() string { return filepath.Join(f.config.Dir, cacheFileName) }

func TestCacheFileIsWrittenRarely(t *testing.T) {
	withCache(t, func(f *cacheFixture) {
		writes := func(during time.Duration, step func(int)) (n int) {
			for i := range int(during / (10 * time.Second)) {
				time.Sleep(10 * time.Second)
				if step(i); os.Remove(f.path()) == nil {
					n++
				}
			}
			return n
		}
		f.want("a b")
		time.Sleep(2 * saveDelay)
		data, _ := os.ReadFile(f.path())
		if info, err := os.Stat(f.path()); err != nil || info.Mode() != 0o600 || bytes.Contains(data, []byte(secret)) {
			f.t.Fatalf("the file is %v (error: %v), and contains %q", info, err, data)
		}
		if n := writes(150*time.Minute, func(int) { f.list("a b"); f.want("a b") }); n != 3 {
			f.t.Errorf("%d writes in 150 minutes without a change, want the first and two more", n)
		}
		if n := writes(10*time.Minute, func(i int) { f.list(fmt.Sprint(i)) }); n != 10 {
			f.t.Errorf("%d writes in 10 minutes of changes", n)
		}
	})
}

func TestUnusableCacheFileIsIgnored(t *testing.T) {
	for name, spoil := range map[string]func(*cacheFixture, []byte) error{
		"truncated": func(f *cacheFixture, b []byte) error { return os.WriteFile(f.path(), b[:10], 0) },
		"damaged": func(f *cacheFixture, b []byte) error {
			return os.WriteFile(f.path(), bytes.ReplaceAll(b, []byte("dc1"), []byte("DC1")), 0)
		},
		"foreign":  func(f *cacheFixture, _ []byte) error { f.config.Datacenter = "dc2"; return nil },
		"too old":  func(f *cacheFixture, _ []byte) error { time.Sleep(f.config.MaxAge + time.Second); return nil },
		"disabled": func(f *cacheFixture, _ []byte) error { f.config.MaxAge = 0; return nil },
		"unwritable": func(f *cacheFixture, _ []byte) error {
			os.Remove(f.path())
			return os.MkdirAll(filepath.Join(f.path(), "x"), 0o700)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withCache(t, func(f *cacheFixture) {
				f.want("a b")
				f.fail(errDown)
				f.cache.Close()
				f.stop()
				if data, err := os.ReadFile(f.path()); err != nil || spoil(f, data) != nil {
					f.t.Fatal("cannot change the file", err)
				}
				f.start()
				f.want("error")
				f.fail(nil)
				f.want("a b")
				time.Sleep(saveInterval)
				if err := f.cache.Status().FileError; (err != nil) != (name == "unwritable") {
					f.t.Errorf("saving returned %v", err)
				}
				if _, err := os.Stat(f.path()); (err != nil) != (name == "disabled") {
					f.t.Errorf("looking for the file returned %v", err)
				}
			})
		})
	}
}

func FuzzDecodeCache(f *testing.F) {
	valid, _ := (&savedCache{Entries: []savedEntry{{q: web, value: entriesOn("a b!")}}}).encode()
	f.Add(valid[:len(valid)-sha256.Size])
	f.Fuzz(func(t *testing.T, data []byte) {
		sum := sha256.Sum256(data)
		if saved, err := decodeBytes(append(bytes.Clone(data), sum[:]...)); err == nil {
			if _, err := saved.encode(); err != nil {
				t.Errorf("a loaded cache cannot be saved: %v", err)
			}
		}
	})
}

func TestIsolatedServerGivesNoEmptyResult(t *testing.T) {
	for lag, want := range map[time.Duration]string{time.Second: "", time.Minute: "error"} {
		withCache(t, func(f *cacheFixture) {
			f.set(func() { f.meta.KnownLeader, f.meta.LastContact, f.instances = false, lag, "" })
			f.want(want)
			if _, _, err := f.cache.Read(f.t.Context(), staleRead, &prepared.Execute{Name: "web"}); (err == nil) != (want == "") {
				t.Errorf("with a lag of %v, a prepared query got the error %v", lag, err)
			}
			f.list("a")
			f.want("a")
		})
	}
}

func TestOutdatedServerDoesNotUndoARevocation(t *testing.T) {
	withCache(t, func(f *cacheFixture) {
		f.want("a b")
		f.fail(errNoToken)
		f.set(func() { f.err, f.meta.KnownLeader = nil, false })
		f.want("denied error")
		f.set(func() { f.meta.KnownLeader, f.meta.LastContact = true, time.Second })
		f.want("denied error")
		time.Sleep(2 * time.Second) // a restore has brought the token back
		f.want("a b")
		f.set(func() { f.meta.KnownLeader = false })
		f.want("a b")
	})
}
