package consumers

import (
	"context"
	"hash/maphash"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/muster-sd/muster/catalog/consumer"
)

// Identify resolves a client's token. It returns the token's accessor ID, and whether the token is
// denied access to the service. An empty service means the whole catalog. If the token cannot be
// resolved at the moment, denied is false.
type Identify func(ctx context.Context, token, service string) (accessor string, denied bool)

// Table holds the consumers of one agent. It implements [consumer.Recorder].
type Table struct {
	identify Identify // nil if ACLs are disabled
	began    time.Time
	seed     maphash.Seed
	// catalog is the hash of the empty service name. Clients that watch all checks, and so depend
	// on every service, are recorded under this hash.
	catalog uint64
	// addressLimit is maxRowsPerAddress, or less in tests.
	addressLimit uint16

	mu         sync.Mutex
	rows       rowSet
	labelBytes int
	perAddress [addressBuckets]uint16
	gaps       [serviceBuckets]gap
	// nextEviction is the earliest time for the next eviction. Until then, a full table rejects new
	// rows.
	nextEviction time.Duration
}

// key identifies a row. It consists of hashes, so that the table stores neither token secrets nor
// service names.
type key struct {
	// client is a hash of the client's address, channel, token and program name. service and
	// selector are hashes of those fields of the lookup.
	client, service, selector uint64
}

// row records one distinct query of one client. Its times are durations since Table.began. A row
// fills two CPU cache lines, and the fields are ordered so that a repeated lookup touches only the
// first.
//
// One row per client would not be enough, because an up-to-date lookup of one tag could hide that
// the client has an outdated list for another tag.
type row struct {
	hash uint64 // hash of the row's key
	// has is the version of the instance list that the client had at its latest request, and last
	// is the time of that request. ttl is how long the client may cache the list.
	has   consumer.Version
	last  time.Duration
	ttl   time.Duration
	watch *watch // nil until the first blocking query or stream
	// empty is set if the last response had no instance.
	empty      bool
	inUse      bool // set while the row is stored in a rowSet
	hasAddress bool
	channel    uint8  // index into channels
	bucket     uint16 // index into Table.perAddress
	// ignoresHealth and passingFalse are copied from the [consumer.Lookup] that created the row.
	ignoresHealth, passingFalse bool

	client, service uint64
	address         [16]byte
	// cachedUntil is the time by which all responses have expired that the client may have cached
	// before it got its latest version, r.has.
	cachedUntil time.Duration
	label       *label // nil for DNS clients
	// polled is the time of the latest HTTP poll that returned instances with the version r.has.
	// polledEarlier is the time of the latest poll that returned an earlier version. Each is zero
	// if there was no such poll.
	polled, polledEarlier time.Duration
}

var channels = [...]consumer.Channel{consumer.DNSAddresses, consumer.DNSServices, consumer.HTTP, consumer.Stream, consumer.XDS}

// label holds the fields of a row that only HTTP and xDS clients have. They are separate, so that
// the rows of DNS clients stay small.
type label struct {
	program, accessor string
	// denied is when the client's token was last found invalid, or zero.
	denied time.Duration
	// These fields apply to a client that watches all checks. notifiedIndex is a Raft index that
	// the agent has sent to that watch, and notifiedAt is when the agent first noticed that it had.
	// The client has known of the change at that index since then.
	notifiedAt    time.Duration
	notifiedIndex uint64
}

func (l *label) size() int {
	if l == nil {
		return 0
	}
	return labelOverhead + len(l.program) + len(l.accessor)
}

// NewTable returns an empty table, which knows nothing about lookups before this call. identify
// must be nil if ACLs are disabled.
func NewTable(identify Identify) *Table {
	t := &Table{identify: identify, began: time.Now(), seed: maphash.MakeSeed(), addressLimit: maxRowsPerAddress}
	t.catalog = t.hashService("")
	return t
}

// Shrink divides the limit of rows per address by factor, so that a test reaches the limit sooner.
// It must be called before the table is used.
func (t *Table) Shrink(factor int) { t.addressLimit = uint16(maxRowsPerAddress / factor) }

func (t *Table) now() time.Duration { return time.Since(t.began) }

func (t *Table) hashService(name string) uint64 { return maphash.String(t.seed, strings.ToLower(name)) }

func (t *Table) hash(k key) uint64 { return maphash.Comparable(t.seed, k) }

func (t *Table) bucketOf(address [16]byte) uint16 {
	return uint16(maphash.Comparable(t.seed, address) % addressBuckets)
}

func (t *Table) keyOf(l *consumer.Lookup) key {
	type client struct {
		address                 [16]byte
		channel, token, program uint64
	}
	c := client{address: l.Address.As16(), channel: uint64(slices.Index(channels[:], l.Channel))}
	if l.Token != "" || l.Program != "" {
		c.token, c.program = maphash.String(t.seed, l.Token), maphash.String(t.seed, l.Program)
	}
	k := key{client: maphash.Comparable(t.seed, c), service: t.hashService(l.Service)}
	if l.Selector != "" {
		k.selector = maphash.String(t.seed, l.Selector)
	}
	return k
}

// Served records a response to a request that did not block.
func (t *Table) Served(l consumer.Lookup, v consumer.Version, empty bool, ttl time.Duration) {
	k, now := t.keyOf(&l), t.now()
	t.mu.Lock()
	defer t.mu.Unlock()
	r := t.rows.find(t.hash(k))
	if l.Denied {
		if r != nil && r.label != nil {
			r.label.denied = max(now, 1)
		}
		return
	}
	if r == nil && !empty {
		r, _ = t.create(k, &l, false)
	}
	if l.Channel == consumer.HTTP {
		t.notePoll(k.client, now)
	}
	if r == nil {
		return
	}
	if r.has != v || r.empty != empty || r.ttl != ttl {
		r.cachedUntil = max(r.cachedUntil, r.last+r.ttl)
	}
	r.receive(v)
	r.empty, r.ttl, r.last = empty, ttl, now
	if (l.Channel == consumer.HTTP || l.Channel == consumer.DNSAddresses) && !empty {
		r.polled = max(now, 1)
	}
	if r.watch != nil {
		r.watch.sent = v
	}
}

// receive records that the client now has the version v. If v differs from the client's previous
// version, the time of the latest poll moves from r.polled to r.polledEarlier.
func (r *row) receive(v consumer.Version) {
	if r.has != v && r.polled > 0 {
		r.polled, r.polledEarlier = 0, r.polled
	}
	r.has = v
}

// create adds a row for a lookup, and returns nil if the table is full. If the parameter authorize
// is true and the client's token is denied, it adds no row and reports the denial.
//
// The caller must hold t.mu. The method unlocks t.mu while it resolves the token.
func (t *Table) create(k key, l *consumer.Lookup, authorize bool) (_ *row, denied bool) {
	var text *label
	if l.Channel != consumer.DNSAddresses && l.Channel != consumer.DNSServices {
		t.mu.Unlock()
		text, denied = t.labelOf(l)
		t.mu.Lock()
		if denied && authorize {
			return nil, true
		}
		if r := t.rows.find(t.hash(k)); r != nil {
			return r, false
		}
	}
	r := &row{
		hash: t.hash(k), client: k.client, service: k.service, address: l.Address.As16(), hasAddress: l.Address.IsValid(),
		channel: uint8(slices.Index(channels[:], l.Channel)), label: text, last: t.now(),
		ignoresHealth: l.IgnoresHealth, passingFalse: l.PassingFalse,
	}
	r.bucket = t.bucketOf(r.address)
	if !t.makeRoom(r) {
		t.gapOf(r.service).extend(r.last)
		return nil, false
	}
	r = t.rows.add(r)
	t.perAddress[r.bucket]++
	t.labelBytes += text.size()
	return r, false
}

func (t *Table) labelOf(l *consumer.Lookup) (_ *label, denied bool) {
	program := l.Program[:min(len(l.Program), maxProgramBytes)]
	text := &label{program: strings.Clone(strings.ToValidUTF8(program, "?"))}
	if t.identify != nil {
		ctx, cancel := context.WithTimeout(context.Background(), identifyTimeout)
		defer cancel()
		text.accessor, denied = t.identify(ctx, l.Token, l.Service)
	}
	return text, denied
}
