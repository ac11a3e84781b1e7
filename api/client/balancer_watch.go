package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/hashicorp/consul/api"
)

// watch keeps the list of instances for one name up to date. Only the watch's own goroutine writes
// the list.
type watch struct {
	name  name
	began time.Time
	stop  context.CancelFunc
	list  atomic.Pointer[instanceList]
	ready chan struct{} // closed once there is a list
	used  atomic.Bool   // whether a call has used it since the last response
}

// instancesOf returns the current list of instances for a name, and waits for the first list if
// necessary. If it returns no error, the list is not empty.
func (b *Balancer) instancesOf(ctx context.Context, n name) (*instanceList, error) {
	w, err := b.watchOf(n)
	if err != nil {
		return nil, err
	}
	// Load before storing, because a store on every call would make all CPU cores contend for this
	// field.
	if !w.used.Load() {
		w.used.Store(true)
	}
	if w.list.Load() == nil {
		select {
		case <-w.ready:
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(firstListTimeout - time.Since(w.began)):
			return nil, fmt.Errorf("%v: %w: no response from %s within %v", n, ErrAgentUnavailable, b.client.config.Address, firstListTimeout)
		}
	}
	list := w.list.Load()
	return list, list.err
}

// watchOf returns the watch of a name, and starts one if necessary.
func (b *Balancer) watchOf(n name) (*watch, error) {
	if w, ok := b.watches.Load(n); ok {
		return w.(*watch), nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if w, ok := b.watches.Load(n); ok {
		return w.(*watch), nil
	}
	if b.ctx.Err() != nil {
		return nil, errClosed
	}
	if b.count >= maxNames {
		victim := b.leastNeeded()
		if victim == nil {
			return nil, fmt.Errorf("%v: %w: %d names are waiting for their first list, which is the limit", n, ErrAgentUnavailable, b.count)
		}
		b.forget(victim)
	}
	ctx, stop := context.WithCancel(b.ctx)
	w := &watch{name: n, began: time.Now(), stop: stop, ready: make(chan struct{})}
	b.watches.Store(n, w)
	b.count++
	b.running.Go(func() {
		b.follow(ctx, w)
		b.remove(w)
	})
	return w, nil
}

var errClosed = fmt.Errorf("the balancer is closed: %w", net.ErrClosed)

// leastNeeded chooses a watch to evict. It prefers a watch without instances, then a watch that was
// not used recently, and then any watch that has a list. It returns nil if all watches are still
// waiting for their first list. The caller must hold b.mu.
func (b *Balancer) leastNeeded() (least *watch) {
	for _, value := range b.watches.Range {
		w := value.(*watch)
		switch list := w.list.Load(); {
		case list == nil:
		case list.err != nil:
			return w
		case least == nil || !w.used.Load():
			least = w
		}
	}
	return least
}

// forget stops a watch and removes it from the balancer. The caller must hold b.mu.
func (b *Balancer) forget(w *watch) {
	w.stop()
	deleted := b.watches.CompareAndDelete(w.name, w)
	if deleted {
		b.count--
	}
}

func (b *Balancer) remove(w *watch) {
	b.mu.Lock()
	b.forget(w)
	b.mu.Unlock()
	if w.list.Load() == nil {
		w.publish(&instanceList{err: errClosed})
	}
	w.closeIdleConnections()
}

// follow updates a watch with blocking queries, until the watch has been unused for idlePeriod or
// ctx is done.
//
// It publishes each list before it sends that list's index in the next query. The order matters,
// because "muster drain -wait" takes that index as confirmation that no new call goes to a drained
// instance.
func (b *Balancer) follow(ctx context.Context, w *watch) {
	var index uint64
	lastUse, token := time.Now(), b.token.current()
	for time.Since(lastUse) < idlePeriod {
		next := time.Now().Add(minQueryInterval)
		shares, newIndex, err := b.readShares(ctx, w.name, token, index)
		if latest := b.token.current(); latest != token {
			// The token file has changed. Try the new token, and switch to it only if it works or
			// the old token was denied. The old token may have lost its permissions, but the new
			// token may be partly written or not valid yet.
			latestShares, latestIndex, latestErr := b.readShares(ctx, w.name, latest, 0)
			if showsDenial(shares, err) || (latestErr == nil && !showsDenial(latestShares, nil)) {
				token, shares, newIndex, err = latest, latestShares, latestIndex, latestErr
			}
		}
		if ctx.Err() != nil {
			return
		}
		// After an error newIndex is zero, so the next query returns at once instead of blocking.
		// The error may mean that the agent has restarted with different settings. New settings do
		// not change the index, so a query with the old index could block although the result has
		// changed.
		index = newIndex
		if err != nil {
			next = next.Add(retryPause/2 + rand.N(retryPause/2))
			w.fail(err)
		} else {
			w.update(shares, token != "")
		}
		wasUsed := w.used.Swap(false)
		if wasUsed {
			lastUse = time.Now()
		}
		select {
		case <-time.After(time.Until(next)):
		case <-ctx.Done():
			return
		}
	}
}

// readShares queries the shares for a name, and returns them with their index. The query blocks
// unless index is zero.
func (b *Balancer) readShares(ctx context.Context, n name, token string, index uint64) (*Shares, uint64, error) {
	r, timeout := sharesRequest(n.service, n.tagList()), queryTimeout
	if n.portName != "" {
		r.query.Set("port", n.portName)
	}
	if index > 0 {
		r.query.Set("index", strconv.FormatUint(index, 10))
		r.query.Set("wait", queryWait.String())
		timeout += queryWait
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	c := b.client
	c.config.Datacenter = cmp.Or(n.datacenter, c.config.Datacenter)
	c.config.Token = token
	shares := new(Shares)
	header, err := c.do(ctx, r, shares)
	if err != nil {
		return nil, 0, err
	}
	if shares.PortName != n.portName {
		return nil, 0, errors.New("it ignores the name of the port; named ports need Muster 0.15 or later")
	}
	index, err = strconv.ParseUint(header.Get("X-Consul-Index"), 10, 64)
	if err != nil {
		return nil, 0, fmt.Errorf("invalid X-Consul-Index: %w", err)
	}
	return shares, index, nil
}

// showsDenial reports whether the agent has rejected a query's token, or has hidden all instances from it.
func showsDenial(shares *Shares, err error) bool {
	if err == nil {
		return shares.Filtered && len(shares.Instances) == 0
	}
	status, _ := errors.AsType[api.StatusError](err)
	return status.Code == http.StatusForbidden || status.Code == http.StatusUnauthorized
}

func (w *watch) update(shares *Shares, hasToken bool) {
	list := newInstanceList(shares.Instances, w.name.port, w.instances())
	switch {
	case showsDenial(shares, nil) && !hasToken:
		list.err = fmt.Errorf("%v: %w: found no token in Config, %s or %s; it needs service:read and node:read",
			w.name, ErrDenied, api.HTTPTokenEnvName, api.HTTPTokenFileEnvName)
	case showsDenial(shares, nil):
		list.err = fmt.Errorf("%v: %w: the token needs service:read and node:read", w.name, ErrDenied)
	case len(list.tiers) == 0:
		list.err = fmt.Errorf("%v: %w", w.name, ErrNoInstances)
	}
	w.publish(list)
}

// fail handles a failed query. If the agent has returned a list earlier, the watch keeps that list,
// unless the error is an ACL denial.
func (w *watch) fail(err error) {
	switch last := w.list.Load(); {
	case showsDenial(nil, err):
		w.publish(&instanceList{err: fmt.Errorf("%v: %w: %w", w.name, ErrDenied, err)})
	case last == nil || errors.Is(last.err, ErrAgentUnavailable):
		w.publish(&instanceList{err: fmt.Errorf("%v: %w: %w", w.name, ErrAgentUnavailable, err)})
	}
}

// publish replaces the watch's list, and closes the idle connections of the instances that are no
// longer in it.
func (w *watch) publish(list *instanceList) {
	previous := w.list.Swap(list)
	if previous == nil {
		close(w.ready)
		return
	}
	for e, in := range previous.all {
		if list.all[e] == nil {
			in.closeIdleConnections()
		}
	}
}

func (w *watch) instances() map[Endpoint]*instance {
	if list := w.list.Load(); list != nil {
		return list.all
	}
	return nil
}

func (w *watch) closeIdleConnections() {
	for _, in := range w.instances() {
		in.closeIdleConnections()
	}
}
